//go:build unix

package proc

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// A guard is a child process that kills the command's processes if this process dies first, as after
// SIGKILL. It waits for the end of a pipe to which only this process can write. The last line in that
// pipe is the command's process group, or is empty if there is none.
//
// A nil guard does nothing.
type guard struct {
	mu   sync.Mutex
	pid  int // 0 once it has been reaped
	pipe *os.File
}

// guardScript lets a shell do the waiting, because a second pawl would take much longer to start. Its
// arguments are the command for the remaining processes. It ignores the signals with which systemd or
// an enclosing pawl run asks all processes to stop, because SIGKILL may follow them.
const guardScript = `trap '' HUP INT QUIT TERM ALRM USR1 USR2
while read -r line; do group=$line; done
[ -z "$group" ] || kill -s KILL -- "-$group"
exec "$@"`

// startGuard starts the guard for a command with the environment entry mark. It returns nil if none is
// needed, or if it can't start, as at the process limit.
func startGuard(mark string) *guard {
	if mark == "" || os.Getpid() == 1 { // the kernel kills all processes of a namespace with its PID 1
		return nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer r.Close()

	// In a session of its own, the guard survives a SIGKILL to this process's group.
	attr := &syscall.ProcAttr{Dir: "/", Env: []string{mark}, Files: []uintptr{r.Fd(), closed, closed}, Sys: &syscall.SysProcAttr{Setsid: true}}
	variable, _, _ := strings.Cut(mark, "=")
	sweep := sweepCommand(variable)
	pid, _, err := syscall.StartProcess("/bin/sh", append([]string{"sh", "-c", guardScript, "pawl-guard"}, sweep...), attr)
	if err != nil && sweep != nil { // an image may have no shell
		pid, _, err = syscall.StartProcess(sweep[0], sweep, attr)
	}
	if err != nil {
		_ = w.Close()
		return nil
	}
	return &guard{pid: pid, pipe: w}
}

// closed is the entry of [syscall.ProcAttr.Files] that closes a descriptor in the child.
const closed = ^uintptr(0)

// watchGroup tells the guard which process group to kill.
func (g *guard) watchGroup(group int) { g.send(strconv.Itoa(group)) }

// forgetGroup is for a group that has become empty, because its ID may be reused.
func (g *guard) forgetGroup() { g.send("") }

func (g *guard) send(line string) {
	if g != nil {
		_, _ = g.pipe.WriteString(line + "\n") // fails if the guard has exited
	}
}

// PID returns 0 if there is no guard any more.
func (g *guard) PID() int {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pid
}

// noteReaped records that the child pid was reaped. Somebody may have killed the guard.
func (g *guard) noteReaped(pid int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pid == pid {
		g.pid = 0
	}
}

// dismiss ends the guard, and reaps it. An orphan would stay a zombie in many containers.
func (g *guard) dismiss() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pid != 0 {
		_ = syscall.Kill(g.pid, syscall.SIGKILL)
		for _, err := syscall.Wait4(g.pid, nil, 0, nil); errors.Is(err, syscall.EINTR); {
			_, err = syscall.Wait4(g.pid, nil, 0, nil)
		}
		g.pid = 0
	}
	_ = g.pipe.Close()
}
