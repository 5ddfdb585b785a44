package proc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
)

// startEarlierChild starts a child as a shell does before it executes pawl: without package os/exec.
func startEarlierChild(t *testing.T, script string, args ...string) (pid int) {
	t.Helper()
	pid, err := syscall.ForkExec("/bin/sh", append([]string{"sh", "-c", script, "sh"}, args...), &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-pid, syscall.SIGKILL)
		for {
			if _, err := syscall.Wait4(-pid, nil, 0, nil); err != nil {
				return
			}
		}
	})
	return pid
}

func TestAnEarlierChildIsNeitherStoppedNorAwaited(t *testing.T) {
	logger := strconv.Itoa(startEarlierChild(t, "exec sleep 1000"))
	tree := start(t, false, "sleep 1000 & exit 0")
	tree.Exit()
	if left := tree.Processes(); len(left) != 1 || tree.Empty() {
		t.Fatalf("got the processes %v, want only the one that the command has left", left)
	}

	tree.Stop(syscall.SIGTERM, nil)
	if !proctest.Alive(logger) {
		t.Error("the earlier child was stopped")
	}
}

func TestTheOrphanOfAnEarlierChildIsNoPartOfTheTree(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	launcher := startEarlierChild(t, `sleep 1000 & echo $! >"$1"; wait`, file)
	polltest.Until(t, "the launcher's child", func() bool { return len(proctest.Words(t, file)) == 1 })
	tree := start(t, false, "exit 0")
	tree.Exit()

	_ = syscall.Kill(launcher, syscall.SIGKILL)
	polltest.Until(t, "the end of the launcher", func() bool { return !proctest.Alive(strconv.Itoa(launcher)) })
	if left := tree.Processes(); len(left) > 0 {
		t.Errorf("got the processes %v, want none", left)
	}
	polltest.Until(t, "an empty tree", tree.Empty)
}

func TestWaitingForALeftoverReadsNoFiles(t *testing.T) {
	startEarlierChild(t, "exec sleep 1000")
	tree := start(t, false, "sleep 1000 & exit 0")
	tree.Exit()
	reads := func() (n int) {
		text, _ := os.ReadFile("/proc/self/io")
		_, count, _ := strings.Cut(string(text), "syscr:")
		if _, err := fmt.Sscan(count, &n); err != nil {
			t.Fatal(err)
		}
		return n
	}

	const looks = 500
	before := reads()
	for range looks {
		if tree.Empty() {
			t.Fatal("got an empty tree, want the leftover")
		}
	}
	if got := reads() - before; got >= looks {
		t.Errorf("got %d reads for %d looks, want one list of the processes", got, looks)
	}
	tree.Stop(syscall.SIGTERM, nil)
}
