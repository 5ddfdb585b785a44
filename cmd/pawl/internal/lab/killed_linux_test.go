package lab_test

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestServersDieWithALabThatIsKilled(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "redis", "redis-server")
	cmd := exec.Command(os.Args[0], asLab)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // a killed lab can't clean up
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(out).ReadString('\n') // empty on failure, which is reported below
	addr := strings.TrimSpace(line[strings.LastIndex(line, " ")+1:])
	if !answers(addr) {
		t.Errorf("%q does not answer", addr)
	}
	cmd.Process.Kill()
	cmd.Wait() // the error only says that it was killed
	for deadline := time.Now().Add(time.Minute); answers(addr); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s still answers", addr)
		}
	}
}
