package proc

import (
	"syscall"
	"time"
)

// ListProcesses returns the live processes of the system.
var ListProcesses = listProcesses

// SignalProcess signals one process, as Stop does.
func (t *Tree) SignalProcess(p Process, s syscall.Signal) { t.signal(p, s) }

// StartTracked starts c as on macOS, but with the process listing of Linux. If broken is not
// nil, each listing fails with it.
func StartTracked(c Command, broken error) (*Tree, error) {
	list := listProcesses
	if broken != nil {
		list = func() ([]Process, error) { return nil, broken }
	}
	return start(c, func(t *Tree) finder { return &tracker{tree: t, list: list} })
}

// Seen reports whether a tree from StartTracked has listed pid. It makes no listing itself.
func (t *Tree) Seen(pid int) bool {
	k := t.finder.(*tracker)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.seen[processID{pid, identity(pid)}]
}

// Backdate makes it look as if the command had exited d after each of its stop signals.
func (t *Tree) Backdate(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.stops {
		t.stops[i].at = t.exitedAt.Add(-d)
	}
}
