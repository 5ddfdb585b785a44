//go:build unix && !linux

package proc

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The ioctl requests that read and write a terminal's settings.
const (
	getTermios = unix.TIOCGETA
	setTermios = unix.TIOCSETAW
)

func adopt() error { return nil }

func raiseScore() (restore func()) { return func() {} }

func attributes(newGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: newGroup}
}

func newFinder(t *Tree) finder { return &tracker{tree: t, list: listProcesses} }

func (p Process) signal(s syscall.Signal) { _ = syscall.Kill(p.PID, s) }

func ignored(s os.Signal) bool { return signal.Ignored(s) }

func parentOf(int) (parent int, known bool) { return 0, false }

func sweepCommand(string) []string { return nil }

func readStrings(int, string) []string { return nil }

func isStopped(int) bool { return false }

// identity returns 0, because a process's start time is expensive to get on this platform. A PID that
// is reused soon is therefore mistaken for the same process.
func identity(int) uint64 { return 0 }

// processClock returns the start time that a new process would get.
func processClock() uint64 { return uint64(time.Now().UnixNano()) }

func listProcessesIf(wanted func(pid int) bool) ([]Process, error) {
	all, err := listProcesses()
	return slices.DeleteFunc(all, func(p Process) bool { return !wanted(p.PID) }), err
}
