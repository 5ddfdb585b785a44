package proc

import (
	"bytes"
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// listProcesses returns the live processes of the system.
func listProcesses() ([]Process, error) { return listProcessesIf(func(int) bool { return true }) }

// listProcessesIf reads only the processes whose PID is wanted, which is much faster on a busy host.
func listProcessesIf(wanted func(pid int) bool) ([]Process, error) {
	if foreignProc() {
		return nil, errors.New("/proc does not show this PID namespace")
	}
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

// listChildren returns the children of this process, including those that /proc hides and those
// that have exited and are not reaped yet. Only their IDs are reliable. If [foreignProc] is true, the
// PIDs are those of another namespace, and must not be signalled.
func listChildren() ([]Process, error) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return nil, err
	}

	var children []Process
	for _, thread := range threads {
		pids, err := readChildren("/proc/self/task/" + thread.Name())
		if err != nil {
			return nil, err
		}
		for _, pid := range pids {
			p, _ := readStat(pid) // a hidden or exited child has no start time
			children = append(children, Process{PID: pid, started: p.started})
		}
	}
	return children, nil
}

// readChildren returns the children of the thread with the given directory in /proc. It fails on a
// kernel without CONFIG_PROC_CHILDREN.
func readChildren(thread string) (pids []int, err error) {
	text, err := os.ReadFile(thread + "/children")
	for number := range bytes.FieldsSeq(text) {
		pid, _ := strconv.Atoi(string(number)) // the kernel writes only numbers
		pids = append(pids, pid)
	}
	return pids, err
}

// foreignProc reports whether /proc is missing, or has the PIDs of another namespace, as after
// `unshare -pf`. A sandbox that merely denies the read does not make /proc foreign.
func foreignProc() bool {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}

	// NSpid has this process's PID in each namespace, from that of /proc down to its own.
	_, rest, found := bytes.Cut(status, []byte("\nNSpid:\t"))
	if !found {
		_, rest, _ = bytes.Cut(status, []byte("\nPid:\t"))
	}
	pids, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(pids) != strconv.Itoa(os.Getpid())
}

// findProcess returns the process pid, and false if it has exited or /proc does not show it.
func findProcess(pid int) (Process, bool) {
	if foreignProc() {
		return Process{}, false
	}
	return readStat(pid)
}

// readStat reads a process, and reports whether it is alive.
func readStat(pid int) (p Process, ok bool) {
	// The process name is in parentheses, and may itself contain parentheses.
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return p, false
	}
	begin, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	if begin < 0 || end < begin {
		return p, false
	}
	fields := bytes.Fields(b[end+1:])
	if len(fields) < 31 {
		return p, false
	}

	// The state is that of the main thread, which can exit long before the others.
	state := fields[0][0]
	threads, _ := strconv.Atoi(string(fields[17]))
	zombie := state == 'Z' && threads <= 1
	if zombie || state == 'X' {
		return p, false
	}

	parent, err1 := strconv.Atoi(string(fields[1]))
	group, _ := strconv.Atoi(string(fields[2]))
	started, err2 := strconv.ParseUint(string(fields[19]), 10, 64)
	ignores, _ := strconv.ParseUint(string(fields[30]), 10, 64)
	return Process{
		PID: pid, Name: string(b[begin+1 : end]),
		started: started, parent: parent, group: group, stopped: state == 'T', ignores: ignores,
	}, err1 == nil && err2 == nil
}

// Descends reports whether the process pid is alive, and a descendant of this process.
func Descends(pid int) bool {
	for known := true; known && pid > 1; {
		if pid, known = parentOf(pid); pid == os.Getpid() {
			return true
		}
	}
	return false
}

func parentOf(pid int) (parent int, known bool) {
	p, known := findProcess(pid)
	return p.parent, known
}

func isStopped(pid int) bool {
	p, ok := findProcess(pid)
	return ok && p.stopped
}

// identity returns the start time of process pid, which distinguishes it from a later process with the
// same PID. It returns 0 if the process has exited, even if it has not been reaped yet.
func identity(pid int) uint64 {
	p, ok := findProcess(pid)
	if !ok {
		return 0
	}
	return p.started
}

// isZombie reports whether pid has exited, and its parent has not reaped it. It needs no /proc, but
// is always false before Linux 5.3.
func isZombie(pid int) bool {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && ready > 0
}
