//go:build unix

package password

import (
	"os/exec"
	"testing"
)

func TestAPasswordCommandMayLeaveAChildBehind(t *testing.T) {
	t.Parallel()
	got, err := printedPassword(exec.Command("sh", "-c", `while [ -e "$0" ]; do sleep 0.2; done & echo secret`, t.TempDir()))
	if got != "secret" || err != nil {
		t.Errorf("got %q, %v; want the password", got, err)
	}
}

func TestAPasswordCommandThatNeverStopsPrintingIsKilled(t *testing.T) {
	t.Parallel()
	for _, script := range []string{"exec cat /dev/zero", "trap '' PIPE; yes secret; exec sleep 600"} {
		if _, err := printedPassword(exec.Command("sh", "-c", script)); err != errTooMuchOutput {
			t.Errorf("%s: got %v, want the limit", script, err)
		}
	}
	if got, err := printedPassword(exec.Command("sh", "-c", "echo secret; head -c 1000000 /dev/zero")); got != "secret" || err != nil {
		t.Errorf("long notes after the password: got %q and %v, want the password", got, err)
	}
}
