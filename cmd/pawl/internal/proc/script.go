//go:build unix

package proc

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A Script is a process that has started this one in the background, and whose steps can outlive it.
type Script struct {
	session int
	started uint64 // 0 if the system does not tell
}

// FindScript returns the script with this PID, which must still be running.
func FindScript(pid int) Script {
	session, _ := unix.Getsid(pid) // -1 after an error, which matches no process
	return Script{session, identity(pid)}
}

// AwaitSteps waits for the processes that the exited script has left in its session. One of them may
// be a daemon, so it returns after limit at the latest.
func (s Script) AwaitSteps(limit time.Duration) {
	timeout := time.After(limit)
	for { // a step can leave children of its own
		all, _ := listProcesses() // without a list there is nothing to wait for
		i := slices.IndexFunc(all, s.leftBehind)
		if i < 0 {
			return
		}
		gone, err := Gone(all[i].PID)
		if err != nil {
			continue // it has just exited
		}
		select {
		case <-gone:
		case <-timeout:
			return
		}
	}
}

// leftBehind reports whether p is an orphan of the script. This process is one too, so both were
// adopted by the same parent: init, or the nearest subreaper. Other commands of the shell that ran
// the script share its session, but still have that shell as their parent.
func (s Script) leftBehind(p Process) bool {
	if p.parent != os.Getppid() || p.started < s.started || p.PID == os.Getpid() {
		return false
	}
	session, err := unix.Getsid(p.PID)
	return err == nil && session == s.session
}
