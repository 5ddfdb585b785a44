//go:build unix

package proc

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
)

// A tracker is the finder for systems on which this process can't adopt orphans. It walks the
// descendants of the command, and remembers them, because an orphan no longer shows where it came
// from. It misses a process that starts and loses its parent between two listings, unless that
// stays in the command's own process group.
//
// It is built on Linux too, where the tests run it.
type tracker struct {
	tree *Tree
	list func() ([]Process, error) // the live processes of the system

	mu        sync.Mutex
	seen      processSet // guarded by mu: the tree at the last listing
	groupGone bool       // guarded by mu: the number of the command's group may have been reused
}

// listEvery is the longest time between two listings while the command runs.
const listEvery = time.Second

func (k *tracker) wait() {
	t := k.tree
	go k.follow()
	var status syscall.WaitStatus
	_, err := syscall.Wait4(t.pid, &status, 0, nil)
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(t.pid, &status, 0, nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		status = exitUnknown
	}
	t.ended(status)
}

// follow lists the tree until the command exits. Otherwise the children of a shell that dies of
// Ctrl-C, or of a launcher that exits, would be orphans before the first listing.
func (k *tracker) follow() {
	for pause := lastLook; ; pause = min(2*pause, listEvery) {
		select {
		case <-k.tree.done:
			return
		case <-time.After(pause):
			k.Processes()
		}
	}
}

// killChildren does nothing, because orphans don't become children of this process.
func (*tracker) killChildren() {}

// Empty implements finder.
func (k *tracker) Empty() bool {
	_, exited := k.tree.Ended()
	return exited && len(k.Processes()) == 0
}

// Processes implements finder. If the listing fails, or misses the processes that still exist,
// it returns the command, or its group as one process with a negative number.
func (k *tracker) Processes() []Process {
	k.mu.Lock()
	defer k.mu.Unlock()
	t, self := k.tree, os.Getpid()
	_, exited := t.Ended()
	if exited && errors.Is(syscall.Kill(-t.pid, 0), syscall.ESRCH) {
		k.groupGone = true
	}
	hasGroup := t.group && !k.groupGone
	var found []Process
	if all, err := k.list(); err == nil {
		found = withDescendants(all, func(p Process) bool {
			isCommand, inGroup := !exited && p.PID == t.pid && p.parent == self, hasGroup && p.group == t.pid
			return isCommand || inGroup || k.seen[p.id()]
		})
		k.seen = setOf(found)
	}
	if remains := hasGroup || !exited; remains && len(found) == 0 {
		return []Process{{PID: t.target()}}
	}
	return found
}
