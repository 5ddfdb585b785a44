package proc_test

import (
	"os/exec"
	"strconv"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
)

func TestAScriptThatIsNotReapedYetIsNotFound(t *testing.T) {
	script := exec.Command("true")
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	defer script.Wait()
	polltest.Until(t, "the end of the script", func() bool { return !proctest.Alive(strconv.Itoa(script.Process.Pid)) })

	if _, err := proc.FindScript(script.Process.Pid); err == nil {
		t.Error("got a script, want an error")
	}
}
