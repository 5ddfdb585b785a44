package supervise

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A slowTree simulates a command and one more process, each of which exits at its own time, or on KILL.
type slowTree struct {
	processTree // for what no test calls
	exit        proc.Exit
	idle        bool // the other process is a daemon
	began       time.Time
	done, empty chan struct{}
	end, clear  func() // close done and empty

	// These are 0 or false until it happens. They are read when the job has ended.
	stopped, killed     time.Duration
	detached, continued bool
}

func newSlowTree(command, other time.Duration) *slowTree {
	s := &slowTree{began: time.Now(), done: make(chan struct{}), empty: make(chan struct{})}
	s.end = sync.OnceFunc(func() { close(s.done) })
	s.clear = sync.OnceFunc(func() { close(s.empty) })
	time.AfterFunc(command, s.end)
	time.AfterFunc(max(command, other), s.clear)
	return s
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (s *slowTree) Done() <-chan struct{}    { return s.done }
func (s *slowTree) Exit() proc.Exit          { return s.exit }
func (s *slowTree) Ended() (proc.Exit, bool) { return s.exit, isClosed(s.done) }
func (s *slowTree) Empty() bool              { return isClosed(s.empty) }
func (s *slowTree) Signal(syscall.Signal)    {}
func (s *slowTree) Detach()                  { s.detached = true }
func (s *slowTree) Continue()                { s.continued = true }

func (s *slowTree) Processes() []proc.Process {
	if s.Empty() {
		return nil
	}
	return []proc.Process{{PID: 7, Name: "worker"}}
}

func (s *slowTree) Working() []proc.Process {
	if s.idle {
		return nil
	}
	return s.Processes()
}

func (s *slowTree) Stop(_ syscall.Signal, kill <-chan time.Time) []proc.Process {
	s.stopped = time.Since(s.began)
	select {
	case <-s.empty:
	case <-kill:
		s.killed = time.Since(s.began)
		s.end()
		s.clear()
	}
	return nil
}

// A defaultJob is a job with the default settings of pawl run.
type defaultJob struct {
	*Job
	store          *backendtest.Faulty
	term, suspends chan os.Signal
}

func newDefaultJob(t *testing.T, tree *slowTree) *defaultJob {
	timing, err := Fit(pawl.DefaultTTL, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	d := &defaultJob{store: &backendtest.Faulty{Backend: memory.New(nil)}, term: make(chan os.Signal, 1), suspends: make(chan os.Signal, 1)}
	d.Job = &Job{Printer: printer(t), Argv: []string{"job"}, Timing: timing, OnLost: "kill", Leftovers: "auto", KillSignal: syscall.SIGTERM,
		StopTimeout: timing.KillAfter, Patient: true, Orphaned: func() bool { return false },
		tree: tree, signals: d.term, suspends: d.suspends, pass: func(os.Signal) {}}
	return d
}

// run returns the text of the job's error, and the whole seconds until the job has ended.
func (d *defaultJob) run(t *testing.T) (result string, took time.Duration) {
	client, err := pawl.New(d.store, &pawl.Options{RenewEvery: d.Timing.RenewEvery, Observer: d.Observer()})
	if err != nil {
		t.Fatal(err)
	}
	defer time.Sleep(time.Minute) // let the retries of the release finish
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d.leases = &Locks{pawl.MultiLease{lease}, d.store, "mem://", pawl.DefaultTTL}

	began := time.Now()
	if err := d.superviseUntilExit(false); err != nil {
		result = err.Error()
	}
	return result, time.Since(began).Truncate(time.Second)
}

func (d *defaultJob) failStore() { d.store.Fail(errors.New("down")) }

func TestAStopSignalKillsOnlyWhatNobodyElseWould(t *testing.T) {
	const s, long = time.Second, 10 * time.Minute
	for _, test := range []struct {
		name            string
		command, worker time.Duration // when they exit by themselves; SIGTERM comes after 1 s
		change          func(*defaultJob, *slowTree)
		killed          time.Duration // 0 for never
	}{
		{name: "slow command", command: long},
		{name: "with --stop-timeout", command: long, killed: 6 * s, change: func(j *defaultJob, _ *slowTree) { j.Patient = false }},
		{name: "without a parent", command: long, killed: 121 * s, change: func(j *defaultJob, _ *slowTree) { j.Orphaned = func() bool { return true } }},
		{name: "with --max-runtime", command: long, killed: 65 * s, change: func(j *defaultJob, _ *slowTree) { j.MaxRuntime = time.Minute }},
		{name: "in an outage", command: long, killed: 28 * s, change: func(j *defaultJob, _ *slowTree) { time.AfterFunc(s, j.failStore) }},

		{name: "slow worker behind a shell", command: 2 * s, worker: 100 * s},
		{name: "worker that never ends", command: 2 * s, worker: long, killed: 122 * s},
		{name: "worker with --stop-timeout", command: 2 * s, worker: long, killed: 7 * s, change: func(j *defaultJob, _ *slowTree) { j.Patient = false }},
		{name: "worker with --max-runtime", command: 2 * s, worker: long, killed: 60 * s, change: func(j *defaultJob, _ *slowTree) { j.MaxRuntime = time.Minute }},
		{name: "worker in an outage", command: 2 * s, worker: long, killed: 28 * s, change: func(j *defaultJob, _ *slowTree) { time.AfterFunc(s, j.failStore) }},
		{name: "daemon", command: 2 * s, worker: long, killed: 7 * s, change: func(_ *defaultJob, tree *slowTree) { tree.idle = true }},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tree := newSlowTree(test.command, test.worker)
				j := newDefaultJob(t, tree)
				if test.change != nil {
					test.change(j, tree)
				}
				time.AfterFunc(s, func() { j.term <- syscall.SIGTERM })

				_, took := j.run(t)
				if got := tree.killed.Truncate(s); got != test.killed {
					t.Errorf("got KILL after %v, want %v", got, test.killed)
				}
				if want := max(test.command, test.worker); test.killed == 0 && took != want {
					t.Errorf("got the release after %v, want %v", took, want)
				}
			})
		})
	}
}
