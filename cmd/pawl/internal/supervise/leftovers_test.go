package supervise

import (
	"errors"
	"strings"
	"syscall"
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

func (leftoverTree) Detach() {}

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

func TestWhatEndsTheWaitForLeftovers(t *testing.T) {
	const s, server = time.Second, time.Hour
	term := func(j *defaultJob) { j.term <- syscall.SIGTERM }
	request := func(j *defaultJob) { j.requests <- releaseRequest{key: "k"} }
	suspend := func(j *defaultJob) { j.suspends <- syscall.Signal(0) }
	outage := (*defaultJob).failStore
	for _, test := range []struct {
		name      string
		leftovers string
		init      bool
		code      int               // of the command, which exits after 1 s
		worker    time.Duration     // when it exits
		event     func(*defaultJob) // happens after 5 s

		want          string
		took, stopped time.Duration // stopped is 0 if the worker gets no signal
	}{
		{name: "limit", leftovers: "auto", worker: server, want: ErrLeftovers.Error(), took: 121 * s},
		{name: "limit after a failure", leftovers: "auto", code: 3, worker: server, want: "exit 3", took: 121 * s},
		{name: "signal", leftovers: "auto", worker: server, event: term, want: "exit 143", took: 10 * s},
		{name: "signal to the worker too", leftovers: "auto", worker: 7 * s, event: term, want: "exit 143", took: 7 * s},
		{name: "request", leftovers: "auto", worker: server, event: request, want: ErrLeftovers.Error(), took: 10 * s},
		{name: "Ctrl-Z", leftovers: "auto", worker: server, event: suspend, want: ErrLeftovers.Error(), took: 5 * s},
		{name: "outage", leftovers: "auto", worker: server, event: outage, want: ErrLost.Error(), took: 28 * s},

		{name: "limit as PID 1", leftovers: "auto", init: true, worker: server, took: 126 * s, stopped: 121 * s},
		{name: "failure as PID 1", leftovers: "auto", init: true, code: 3, worker: server, want: "exit 3", took: 126 * s, stopped: 121 * s},
		{name: "signal as PID 1", leftovers: "auto", init: true, worker: 25 * s, event: term, want: "exit 143", took: 25 * s, stopped: 5 * s},
		{name: "outage as PID 1", leftovers: "auto", init: true, worker: server, event: outage, want: ErrLost.Error(), took: 29 * s, stopped: 23 * s},

		{name: "signal with wait", leftovers: "wait", worker: 25 * s, event: term, want: "exit 143", took: 25 * s, stopped: 5 * s},
		{name: "request with wait", leftovers: "wait", worker: 25 * s, event: request, want: "exit 143", took: 25 * s, stopped: 5 * s},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tree := newSlowTree(s, test.worker)
				tree.exit.Code = test.code
				j := newDefaultJob(t, tree)
				j.Leftovers, j.IsInit, j.RequestSignal = test.leftovers, test.init, syscall.SIGTERM
				j.Finished = func(_ proc.Exit, workContinues bool) {
					if workContinues == tree.Empty() {
						t.Errorf("got a report that work continues: %t, want the opposite", workContinues)
					}
				}
				if test.event != nil {
					time.AfterFunc(5*s, func() { test.event(j) })
				}

				got, took := j.run(t)
				if stopped := tree.stopped.Truncate(s); got != test.want || took != test.took || stopped != test.stopped {
					t.Errorf("got %q after %v, and a stop after %v; want %q, %v and %v", got, took, stopped, test.want, test.took, test.stopped)
				}
				if tree.detached != (test.stopped == 0) {
					t.Errorf("got processes that outlive pawl: %t, want that only if it never stops them", tree.detached)
				}
				if tree.continued != (test.name == "Ctrl-Z") {
					t.Errorf("got SIGCONT: %t, want it only after Ctrl-Z", tree.continued)
				}
			})
		})
	}
}
