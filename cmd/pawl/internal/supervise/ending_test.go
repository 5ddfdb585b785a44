package supervise

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A workerTree is a command with a worker that runs until the tree is stopped, even after the
// command has exited.
type workerTree struct {
	processTree // for what no test calls
	exited      chan struct{}
	stoppedAt   time.Time      // zero while the worker runs
	signals     int            // how many Signal has sent
	survivors   []proc.Process // what Stop returns
}

func newWorkerTree() *workerTree { return &workerTree{exited: make(chan struct{})} }

func (w *workerTree) Done() <-chan struct{}     { return w.exited }
func (w *workerTree) Exit() proc.Exit           { return proc.Exit{} }
func (w *workerTree) Empty() bool               { return !w.stoppedAt.IsZero() }
func (w *workerTree) Processes() []proc.Process { return nil }
func (w *workerTree) Signal(syscall.Signal)     { w.signals++ }

func (w *workerTree) Ended() (proc.Exit, bool) {
	select {
	case <-w.exited:
		return proc.Exit{}, true
	default:
		return proc.Exit{}, false
	}
}

func (w *workerTree) Stop(syscall.Signal, <-chan time.Time) []proc.Process {
	w.stoppedAt = time.Now()
	return w.survivors
}

// startWorker returns a job with a workerTree, whose lease nobody renews.
func startWorker(t *testing.T) (*manualJob, *workerTree, *pawl.Lease) {
	m, tree := newManualJob(t, pawl.DefaultTTL), newWorkerTree()
	m.tree = tree
	lease := m.acquire(t, m.client.Mutex("k"))
	m.start(t, lease, pawl.DefaultTTL)
	return m, tree, lease
}

func TestTermIsSentWhenKillAfterRemains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tree, lease := startWorker(t)
		want := lease.Deadline().Add(-m.Timing.KillAfter)

		if err := m.superviseUntilExit(false); !errors.Is(err, ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
		if late := tree.stoppedAt.Sub(want); late < 0 || late > time.Millisecond {
			t.Errorf("got TERM %v after it was due, want at most 1ms", late)
		}
	})
}

func TestAWorkerIsKilledIfTheLockWasLostBeforeItsCommandExited(t *testing.T) {
	for onLost, wantStopped := range map[string]bool{"kill": true, "ignore": false} {
		t.Run(onLost, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, tree, _ := startWorker(t)
				m.OnLost = onLost
				time.Sleep(pawl.DefaultTTL)
				close(tree.exited)

				if err := m.ended(false); !errors.Is(err, ErrLost) || tree.Empty() != wantStopped {
					t.Errorf("got %v and a stopped worker: %v, want ErrLost and %v", err, tree.Empty(), wantStopped)
				}
			})
		})
	}
}

func TestAReleaseRequestDoesNotUndoAStopSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tree, _ := startWorker(t)
		signals := make(chan os.Signal)
		m.signals = signals
		m.pass = func(os.Signal) {}
		go func() {
			signals <- syscall.SIGINT
			m.requests <- releaseRequest{key: "k"}
			time.Sleep(time.Second)
			close(tree.exited)
		}()

		if err := m.superviseUntilExit(false); err != nil || !tree.Empty() {
			t.Errorf("got %v and a stopped worker: %v, want the worker stopped before the release", err, tree.Empty())
		}
	})
}

// Many programs abort their clean-up at a second signal.
func TestTheSignalOfOnLostIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tree, _ := startWorker(t)
		m.OnLost, m.LostSignal = "signal", syscall.SIGTERM
		time.AfterFunc(2*pawl.DefaultTTL, func() { close(tree.exited) })

		if err := m.superviseUntilExit(false); !errors.Is(err, ErrLost) || tree.signals != 1 {
			t.Errorf("got %v and %d signals, want ErrLost and 1", err, tree.signals)
		}
	})
}

func TestALossDoesNotSayThatASurvivorHasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tree, _ := startWorker(t)
		tree.survivors = []proc.Process{{PID: 7, Name: "worker"}}

		err := m.superviseUntilExit(false)
		if said := m.said.String(); !errors.Is(err, ErrLost) || !strings.Contains(said, "it may still be running without the lock") {
			t.Errorf("got %v and %q, want ErrLost, and that the worker may still run", err, said)
		}
	})
}
