package proc_test

import (
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
)

// A store may rerun its credential plugin while the command runs. The tree must not reap that child.
func TestAChildOfExecKeepsItsStatus(t *testing.T) {
	tree := start(t, true, "sleep 1000")
	plugin := exec.Command("true")
	if err := plugin.Start(); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the end of the plugin", func() bool { return !proctest.Alive(strconv.Itoa(plugin.Process.Pid)) })
	tree.Signal(syscall.SIGKILL)
	polltest.Until(t, "the end of the tree", tree.Empty)
	if err := plugin.Wait(); err != nil {
		t.Errorf("got %v, want the exit code 0", err)
	}
}

func TestAChildOfExecIsNoPartOfTheTree(t *testing.T) {
	tree := start(t, true, "exit 0")
	plugin := exec.Command("cat")
	input, err := plugin.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := plugin.Start(); err != nil {
		t.Fatal(err)
	}
	tree.Exit()
	if left := tree.Processes(); len(left) > 0 || !tree.Empty() {
		t.Errorf("got the processes %v, want none", left)
	}
	tree.Stop(syscall.SIGTERM, nil)
	input.Close()
	if err := plugin.Wait(); err != nil {
		t.Errorf("got %v, want the exit code 0", err)
	}
}

// pawl recognizes the children of os/exec by their pidfds. Stop also opens a pidfd for each signal,
// which must not make a process look like one of those.
func TestAProcessThatGetsASignalStaysInTheTree(t *testing.T) {
	tree := start(t, true, "sleep 1000 & exit 0")
	tree.Exit()
	left := tree.Processes()
	if len(left) != 1 {
		t.Fatalf("got the processes %v, want one", left)
	}
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			select {
			case <-done:
				return
			default:
				tree.SignalProcess(left[0], syscall.SIGCONT)
			}
		}
	}()
	for range 300 {
		if tree.Empty() {
			t.Fatal("the tree is empty although a process lives")
		}
	}
}
