package supervise

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A leftoverTree is a command that has exited, and whose worker works until a given time.
type leftoverTree struct {
	*workerTree
	until time.Time
}

func (l leftoverTree) Working() []proc.Process {
	if time.Now().Before(l.until) {
		return []proc.Process{{PID: 7, Name: "worker"}}
	}
	return nil
}

func TestTheLockIsHeldForLeftoversUpToALimit(t *testing.T) {
	for _, test := range []struct {
		name              string
		works, maxRuntime time.Duration
		step              bool
		held              time.Duration
		want              error
		says              string
	}{
		{name: "daemon"},
		{name: "logger", works: 100 * time.Millisecond, held: 100 * time.Millisecond},
		{name: "worker", works: 2 * time.Second, held: 2 * time.Second, says: "waiting up to 2m before releasing the lock (--leftovers=auto). To leave a server running, pass --leftovers warn"},
		{name: "server", works: time.Hour, held: 2 * time.Minute, want: ErrLeftovers, says: "--leftovers warn"},
		{name: "server at --max-runtime", works: time.Hour, maxRuntime: time.Minute, held: time.Minute, want: ErrLeftovers, says: "pid 7 worker"},
		{name: "server of a step", works: time.Hour, step: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, tree := newManualJob(t, time.Hour), leftoverTree{newWorkerTree(), time.Now().Add(test.works)}
				m.tree, m.Leftovers, m.LeaveHeld = tree, "auto", test.step
				m.overtime = newAlarm(test.maxRuntime).C
				m.Note, m.More = m.Say, m.Say
				lease := m.acquire(t, m.client.Mutex("k"))
				m.start(t, lease, time.Hour)
				close(tree.exited)

				began := time.Now()
				err := m.ended(false)
				if late := time.Since(began) - test.held; !errors.Is(err, test.want) || late < 0 || late > test.held/5 {
					t.Errorf("got %v after %v, want %v after %v", err, time.Since(began), test.want, test.held)
				}
				if tree.Empty() || lease.Valid() != test.step {
					t.Errorf("got a stopped worker: %t, and a held lock: %t", tree.Empty(), lease.Valid())
				}
				if said := m.said.String(); !strings.Contains(said, test.says) || test.says == "" && said != "" {
					t.Errorf("got the messages %q, want %q", said, test.says)
				}
			})
		})
	}
}
