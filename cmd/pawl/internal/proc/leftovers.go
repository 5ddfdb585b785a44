//go:build unix

package proc

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// Working returns the processes that the command has left in its session, except those that can do no
// work. A daemon has a session of its own.
func (t *Tree) Working() []Process {
	all := t.Processes()
	if len(all) == 0 && !t.Empty() {
		return []Process{{}} // a process remains, but the system does not say which
	}

	own := sessionOf(0)
	var daemons, others []Process
	for _, p := range all {
		if t.isDaemon(p, own) {
			daemons = append(daemons, p)
		} else {
			others = append(others, p)
		}
	}
	return withoutIdleHelpers(withoutBareSleeps(others), daemons)
}

// isDaemon reports whether p has left the session of the command. own is the session of this process.
func (t *Tree) isDaemon(p Process, own int) bool {
	if p.PID < 0 {
		return false // the command's own group
	}
	session := sessionOf(p.PID)
	mayHaveForked := session < 0 // it has exited since the listing
	return session != own && session != t.pid && !mayHaveForked
}

// withoutIdleHelpers returns list without these processes and their descendants:
//   - One whose standard input is a pipe from one of the daemons, such as the proxy of an ssh master, or
//     the tee of a server's log. It lives as long as its daemon.
//   - git's credential cache, which is a daemon without a session of its own.
func withoutIdleHelpers(list, daemons []Process) []Process {
	if len(list) == 0 {
		return nil
	}
	fromDaemon := pipesWrittenBy(daemons)
	helpers := setOf(withDescendants(list, func(p Process) bool {
		if fromDaemon[openFile(p.PID, "0")] {
			return true
		}
		args := readStrings(p.PID, "cmdline")
		return len(args) > 1 && args[1] == "credential-cache--daemon"
	}))
	return slices.DeleteFunc(list, func(p Process) bool { return helpers[p.id()] })
}

// pipesWrittenBy returns the names of the pipes whose writing end is open in a process of list. It
// finds none without /proc, or if a process hides its descriptors.
func pipesWrittenBy(list []Process) map[string]bool {
	pipes := map[string]bool{}
	for _, p := range list {
		descriptors, _ := os.ReadDir(descriptorDirectory(p.PID))
		for _, d := range descriptors {
			name := openFile(p.PID, d.Name())
			if !strings.HasPrefix(name, "pipe:") {
				continue
			}
			// The permissions of the link show how the descriptor was opened.
			if link, err := d.Info(); err == nil && link.Mode()&0o200 != 0 {
				pipes[name] = true
			}
		}
	}
	return pipes
}

// openFile returns the name of the file that the process pid has open as descriptor, or "" if that is unknown.
func openFile(pid int, descriptor string) string {
	name, _ := os.Readlink(descriptorDirectory(pid) + descriptor)
	return name
}

func descriptorDirectory(pid int) string { return "/proc/" + strconv.Itoa(pid) + "/fd/" }

// withoutBareSleeps returns list without each sleep whose parent is not listed, such as that of a
// watchdog that its script has killed. Nothing runs when such a sleep ends.
func withoutBareSleeps(list []Process) []Process {
	listed := map[int]bool{}
	for _, p := range list {
		listed[p.PID] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return p.Name == "sleep" && !listed[p.parent] })
}
