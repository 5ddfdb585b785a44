package proc

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// How the settings of a terminal are read and written.
const (
	getTermios = unix.TCGETS
	setTermios = unix.TCSETSW
)

// adopt makes this process the parent of all its orphaned descendants.
func adopt() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("%w: %w", errNoReaper, err)
	}
	return nil
}

// raiseScore makes the kernel kill the command, and not this process, when the memory is
// used up. The kernel kills the largest process. This process may be the largest, and the
// command would go on without the lock. A score of 100 counts like a tenth of the memory.
// restore ends this.
func raiseScore() (restore func()) {
	const name = "/proc/self/oom_score_adj"
	text, _ := os.ReadFile(name)
	own, err := strconv.Atoi(string(bytes.TrimSpace(text)))
	if err != nil {
		return func() {}
	}
	write := func(score int) { _ = os.WriteFile(name, strconv.AppendInt(nil, int64(score), 10), 0) } // or both are alike
	write(min(own+100, 1000))
	return func() { write(own) }
}

func attributes(newGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: newGroup, Pdeathsig: syscall.SIGKILL}
}

// A reaper is the finder for Linux, where this process adopts the orphans of the tree.
type reaper struct{ *Tree }

func newFinder(t *Tree) finder { return reaper{t} }

// wait reaps every child until the command has ended. Only this loop, and later Empty,
// reap children. So nobody else takes the status of the command.
func (t reaper) wait() {
	for {
		// Don't reap yet: until mu is held, the PID must stay taken.
		err := unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		switch {
		case t.reap(t.pid):
			return
		case len(t.ownChildren()) > 0:
			time.Sleep(lastLook / 10) // the child that has ended may be one of them
		case t.reap(-1):
			return
		}
	}
}

// reap reaps the child pid if it has ended, or any child for -1.
func (t *Tree) reap(pid int) (ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var status syscall.WaitStatus
	pid, err := syscall.Wait4(pid, &status, syscall.WNOHANG, nil)
	if errors.Is(err, syscall.ECHILD) {
		// The disposition of SIGCHLD was inherited as ignored: the kernel has
		// reaped the command, and its status is gone.
		t.ended(exitUnknown)
		return true
	}
	if pid == t.pid {
		t.ended(status)
		return true
	}
	return false
}

// Empty reports whether nothing of the tree is left. A process without
// children has no descendants either, since orphans become its children.
func (t reaper) Empty() bool {
	select {
	case <-t.done:
	default:
		return false
	}
	if len(t.ownChildren()) > 0 {
		return len(t.Processes()) == 0
	}
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return true // ECHILD
		case pid == 0:
			return false // there are some, none has ended
		}
	}
}

// Processes implements finder.
func (t reaper) Processes() []Process {
	all, err := listProcesses()
	if err != nil {
		return t.commandAlone()
	}
	self, own := os.Getpid(), t.ownChildren()
	return withDescendants(all, func(p Process) bool { return p.parent == self && !slices.Contains(own, p.PID) })
}

// listProcesses returns the live processes of the system.
func listProcesses() ([]Process, error) { return listProcessesIf(func(int) bool { return true }) }

// listProcessesIf reads only the processes whose PID is wanted, which is much faster on a busy host.
func listProcessesIf(wanted func(pid int) bool) ([]Process, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var all []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || !wanted(pid) {
			continue
		}
		if p, ok := readStat(pid); ok {
			all = append(all, p)
		}
	}
	return all, nil
}

// commandAlone stands for the tree where /proc can't be read.
func (t *Tree) commandAlone() []Process {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.exited {
		return nil
	}
	return []Process{{PID: t.pid}}
}

// readStat reads a process, and reports whether it is alive.
func readStat(pid int) (p Process, ok bool) {
	// The kernel writes the name in parentheses, and it may contain some.
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return p, false
	}
	begin, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	if begin < 0 || end < begin {
		return p, false
	}
	fields := bytes.Fields(b[end+1:])
	if len(fields) < 31 || fields[0][0] == 'Z' || fields[0][0] == 'X' {
		return p, false
	}
	parent, err1 := strconv.Atoi(string(fields[1]))
	group, _ := strconv.Atoi(string(fields[2]))
	started, err2 := strconv.ParseUint(string(fields[19]), 10, 64)
	ignores, _ := strconv.ParseUint(string(fields[30]), 10, 64)
	return Process{
		PID: pid, Name: string(b[begin+1 : end]),
		started: started, parent: parent, group: group, stopped: fields[0][0] == 'T', ignores: ignores,
	}, err1 == nil && err2 == nil
}

// ignored reports whether this process ignores s. The runtime does not know it of
// signals that it leaves alone, such as TSTP.
func ignored(s os.Signal) bool {
	if signal.Ignored(s) {
		return true
	}
	status, _ := os.ReadFile("/proc/self/status") // or it is not known
	_, mask, _ := bytes.Cut(status, []byte("\nSigIgn:\t"))
	mask, _, _ = bytes.Cut(mask, []byte("\n"))
	bits, _ := strconv.ParseUint(string(mask), 16, 64)
	number, ok := s.(syscall.Signal)
	return ok && bits>>(number-1)&1 == 1
}

// Descends reports whether the process pid is alive, and descends from this process.
func Descends(pid int) bool {
	for known := true; known && pid > 1; {
		if pid, known = parentOf(pid); pid == os.Getpid() {
			return true
		}
	}
	return false
}

func parentOf(pid int) (parent int, known bool) {
	p, known := readStat(pid)
	return p.parent, known
}

func isStopped(pid int) bool {
	p, ok := readStat(pid)
	return ok && p.stopped
}

// signal sends s to p unless it has ended. It never reaches a later process with the same
// number, because a file descriptor refers to p during the check.
func (p Process) signal(s syscall.Signal) {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return
	}
	if p.started != 0 {
		if now, ok := readStat(p.PID); !ok || now.started != p.started {
			if err == nil {
				_ = unix.Close(fd)
			}
			return
		}
	}
	if err != nil {
		_ = syscall.Kill(p.PID, s) // a kernel, or a sandbox, without pidfd
		return
	}
	_ = unix.PidfdSendSignal(fd, unix.Signal(s), nil, 0)
	_ = unix.Close(fd)
}

// identity tells a process from a later one with the same number. A process that has
// ended, and waits for its parent to notice, has another identity.
func identity(pid int) uint64 {
	p, ok := readStat(pid)
	if !ok {
		return 0
	}
	return p.started
}

// processClock returns the start time that a new process would get: hundredths of a second since boot.
func processClock() uint64 {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // every kernel that Go supports has this clock
	return uint64(time.Duration(now.Nano()) / (10 * time.Millisecond))
}
