package proc_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// The test runs itself again in a new PID namespace, with the /proc of the old one.
func TestProcessesOfAnotherNamespaceAreNeverListed(t *testing.T) {
	if os.Getpid() == 1 {
		if all, err := proc.ListProcesses(); err == nil {
			t.Errorf("got %d processes, want an error", len(all))
		}
		return
	}

	if err := exec.Command("unshare", "--fork", "--pid", "true").Run(); err != nil {
		t.Skipf("needs PID namespaces: %v", err)
	}
	if out, err := exec.Command("unshare", "--fork", "--pid", os.Args[0], "-test.run=^"+t.Name()+"$").CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}
