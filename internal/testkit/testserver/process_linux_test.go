package testserver_test

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A killed test process runs no cleanup functions, but its servers must still exit.
func TestAServerEndsWithTheProcessOfItsTest(t *testing.T) {
	const child = "PAWL_TEST_KILLED"
	if os.Getenv(child) != "" {
		fmt.Println("addr", testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
		select {}
	}
	testserver.Require(t, "redis", testserver.Program())
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1", "TMPDIR="+t.TempDir())
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	addr := ""
	for lines := bufio.NewScanner(out); addr == "" && lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), "addr "); ok {
			addr = rest
		}
	}
	cmd.Process.Kill()
	cmd.Wait() // the error only says that it was killed
	if addr == "" {
		t.Fatal("the process started no server")
	}
	polltest.Until(t, "the server has ended", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err != nil
	})
}
