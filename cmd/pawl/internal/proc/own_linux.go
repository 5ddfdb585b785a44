package proc

import (
	"bytes"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ownChildren returns the children that package os/exec has started and not yet awaited, such
// as the login plugin of a store. They are no part of a [Tree], and os/exec needs their status.
//
// A library starts them, so nobody can note them. But os/exec has a pidfd for each, from the
// moment in which the child begins. Before Linux 5.4 it has none, and ownChildren finds nothing.
func (t *Tree) ownChildren() (pids []int) {
	t.signalling.Lock()
	defer t.signalling.Unlock()
	files, _ := os.ReadDir("/proc/self/fd") // or there are none to find
	for _, f := range files {
		if target, _ := os.Readlink("/proc/self/fd/" + f.Name()); target != "anon_inode:[pidfd]" && !strings.HasPrefix(target, "pidfd:") {
			continue
		}
		info, _ := os.ReadFile("/proc/self/fdinfo/" + f.Name())
		_, number, _ := bytes.Cut(info, []byte("\nPid:\t"))
		number, _, _ = bytes.Cut(number, []byte("\n"))
		pid, _ := strconv.Atoi(string(number))
		if pid > 0 && unix.Waitid(unix.P_PID, pid, nil, peek, nil) == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
