package proc

import (
	"bytes"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ownChildren returns the children that package os/exec has started and not yet waited for, such as a
// store's credential plugin. They are not part of a [Tree], and must not be reaped, because os/exec
// needs their exit status.
//
// Libraries start these processes, so pawl can't record them. It finds them by the pidfd that os/exec
// holds for each, from the moment that the child starts. Before Linux 5.4 there are no such pidfds,
// and ownChildren finds nothing.
func (t *Tree) ownChildren() (pids []int) {
	t.signalling.Lock()
	defer t.signalling.Unlock()
	files, _ := os.ReadDir("/proc/self/fd") // if this fails, no children are found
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
