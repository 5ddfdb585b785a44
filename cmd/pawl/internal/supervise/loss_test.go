package supervise

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A signalledTree is a command whose last process exits at the first signal.
type signalledTree struct {
	processTree // nil; supplies the methods that no test calls
	exit        proc.Exit
	exited      chan struct{} // closed when the command itself has exited
	signalled   bool
	onSignal    func()
}

func (s *signalledTree) Done() <-chan struct{}     { return s.exited }
func (s *signalledTree) Exit() proc.Exit           { return s.exit }
func (s *signalledTree) Empty() bool               { return s.signalled }
func (s *signalledTree) Processes() []proc.Process { return nil }

func (s *signalledTree) Ended() (proc.Exit, bool) {
	select {
	case <-s.exited:
		return s.exit, true
	default:
		return proc.Exit{}, false
	}
}

func (s *signalledTree) Signal(syscall.Signal) {
	s.signalled = true
	s.onSignal()
	if _, ended := s.Ended(); !ended {
		close(s.exited)
	}
}

// The store is down until pawl sends the signal of --on-lost, so the lease never expires.
func TestACommandThatOnLostHasStoppedIsNoSuccess(t *testing.T) {
	const term, hangup = syscall.SIGTERM, syscall.SIGHUP
	lost := ErrLost.Error()
	for _, test := range []struct {
		name         string
		signal       syscall.Signal
		okSignals    []syscall.Signal
		exit         proc.Exit
		exitedBefore bool // the signal reaches only a leftover process
		want         string
	}{
		{name: "exits with 0 at TERM", signal: term, want: lost},
		{name: "exits with 0 at INT", signal: syscall.SIGINT, want: lost},
		{name: "dies of TERM", signal: term, exit: proc.Death(term), want: lost},
		{name: "dies of a TERM that is ok", signal: term, okSignals: []syscall.Signal{term}, exit: proc.Death(term), want: lost},
		{name: "dies of HUP", signal: hangup, exit: proc.Death(hangup), want: lost},
		{name: "fails by itself", signal: term, exit: proc.Exit{Code: 3}, want: "exit 3"},
		{name: "handles HUP and succeeds", signal: hangup, want: "<nil>"},
		{name: "had already succeeded", signal: term, exitedBefore: true, want: "<nil>"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				timing, err := Fit(pawl.DefaultTTL, 0, false)
				if err != nil {
					t.Fatal(err)
				}
				var said strings.Builder
				j := Job{Printer: printer(t), Argv: []string{"worker"}, Timing: timing, OnLost: "signal", LostSignal: test.signal, OKSignals: test.okSignals, Leftovers: "wait"}
				j.Say = func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }
				store := &backendtest.Faulty{Backend: memory.New(nil)}
				client, err := pawl.New(store, &pawl.Options{RenewEvery: timing.RenewEvery})
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				lease, err := client.Mutex("k").Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				tree := &signalledTree{exit: test.exit, exited: make(chan struct{}), onSignal: store.Heal}
				if test.exitedBefore {
					close(tree.exited)
				}
				j.leases, j.tree = &Locks{pawl.MultiLease{lease}, store, "mem://", pawl.DefaultTTL}, tree

				store.Fail(errors.New("down"))
				if got := fmt.Sprint(j.superviseUntilExit(false)); got != test.want || !tree.signalled {
					t.Errorf("got %s, want %s after the signal", got, test.want)
				}
				if told := strings.Contains(said.String(), `its work under "k" may be unfinished`); told != (test.want == lost) {
					t.Errorf("got the messages %q, want the unfinished work only with a loss", &said)
				}
				time.Sleep(time.Minute) // for the client's workers
			})
		})
	}
}

// A manualJob is a job whose lease only the test renews, and whose command ignores TERM.
type manualJob struct {
	*Job
	client  *pawl.Client
	store   *backendtest.Faulty
	command *deafTree
	said    strings.Builder
}

func newManualJob(t *testing.T, ttl time.Duration) *manualJob {
	timing, err := Fit(ttl, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	m := &manualJob{store: &backendtest.Faulty{Backend: memory.New(nil)}, command: newDeafTree()}
	record := func(format string, args ...any) { fmt.Fprintf(&m.said, format+"\n", args...) }
	m.Job = &Job{Printer: Printer{Say: record, More: record, Note: record, Reason: error.Error},
		Argv: []string{"worker"}, Timing: timing, OnLost: "kill", KillSignal: syscall.SIGTERM, tree: m.command}
	m.client, err = pawl.New(m.store, &pawl.Options{TTL: ttl, RenewEvery: -1, Observer: m.Observer()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.client.Close() })
	return m
}

func (m *manualJob) acquire(t *testing.T, lock *pawl.Lock) *pawl.Lease {
	lease, err := lock.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// start does what precedes the command. ttl is that of the lease's first request.
func (m *manualJob) start(t *testing.T, lease *pawl.Lease, ttl time.Duration) {
	m.leases = &Locks{pawl.MultiLease{lease}, m.store, "mem://", ttl}
	if err := m.refresh(); err != nil {
		t.Fatal(err)
	}
}

// A store reports a deleted key and an expired one alike.
func TestOnlyAnExpiredLeaseGetsNoGracePeriod(t *testing.T) {
	const s = time.Second
	for _, test := range []struct {
		name        string
		ttl, period time.Duration
		renewAt     time.Duration // when the only successful renewal happens; 0 for none
		goneAfter   time.Duration // how much later a renewal finds the key gone
		expired     string        // the time without a renewal, if the lease has expired by then
	}{
		{name: "deleted at once", ttl: 30 * s},
		{name: "deleted late in a long TTL", ttl: 600 * s, goneAfter: 580 * s},
		{name: "deleted after the first deadline", ttl: 30 * s, renewAt: 20 * s, goneAfter: 20 * s},
		{name: "deleted early in a period", ttl: 30 * s, period: time.Hour, renewAt: 10 * s, goneAfter: 60 * s},
		{name: "deleted after a period", ttl: 30 * s, period: time.Minute, renewAt: 55 * s, goneAfter: 10 * s},
		{name: "expired without a renewal", ttl: 30 * s, goneAfter: 29 * s, expired: "29s"},
		{name: "expired just now", ttl: 6 * s, renewAt: 2 * s, goneAfter: 5338 * time.Millisecond, expired: "5.3s"},
		{name: "expired after a period", ttl: 30 * s, period: time.Minute, renewAt: 55 * s, goneAfter: 40 * s, expired: "40s"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newManualJob(t, test.ttl)
				lock := j.client.Mutex("k")
				if test.period > 0 {
					lock = j.client.Once("k", periodtest.Interval(test.period)).Lock()
				}
				lease := j.acquire(t, lock)
				j.start(t, lease, max(test.ttl, test.period))
				if test.renewAt > 0 {
					time.Sleep(test.renewAt)
					if err := lease.Renew(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(test.goneAfter)
				j.store.Fail(&driver.LostError{Reason: driver.Expired}, backendtest.Renew)
				if err := lease.Renew(t.Context()); !errors.Is(err, pawl.ErrLost) {
					t.Fatalf("got %v, want ErrLost", err)
				}
				j.recordRenewal(lease, 0) // the observer of an earlier renewal may run this late

				grace, reason := j.Timing.KillAfter, "it is gone from the store"
				if test.expired != "" {
					grace, reason = 0, "not renewed for "+test.expired+"\n"
				}
				if !proc.WarnsBeforeKill {
					grace = 0
				}
				began := time.Now()
				_ = j.lost() // always ErrLost
				if got := j.command.killed.Sub(began); got != grace || !strings.Contains(j.said.String(), reason) {
					t.Errorf("got KILL after %v and %q, want it after %v and %q", got, &j.said, grace, reason)
				}
			})
		})
	}
}

func TestACommandNeverOutlivesItsKeyAfterAPause(t *testing.T) {
	for _, ttl := range []time.Duration{2 * time.Second, 30 * time.Second} {
		t.Run(ttl.String(), func(t *testing.T) {
			for pause := ttl * 8 / 10; pause < ttl; pause += ttl / 400 {
				synctest.Test(t, func(t *testing.T) {
					j := newManualJob(t, ttl)
					j.start(t, j.acquire(t, j.client.Mutex("k")), ttl)
					keyExpires := time.Now().Add(ttl)
					time.Sleep(pause)
					_ = j.lost() // always ErrLost
					if late := j.command.killed.Sub(keyExpires); late > 0 {
						t.Errorf("after a pause of %v: got KILL %v after the key expired, want it before", pause, late)
					}
				})
			}
		})
	}
}

func TestAFailedRenewalReportsTheTimeSinceTheGrant(t *testing.T) {
	const period = 22 * time.Hour // its allowance for clock drift is 13 minutes
	for name, started := range map[string]bool{"command has started": true, "pawl waits for another lock": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newManualJob(t, pawl.DefaultTTL)
				lease := j.acquire(t, j.client.Once("k", periodtest.Interval(period)).Lock())
				if started {
					j.start(t, lease, period)
				}
				time.Sleep(10 * time.Second)
				j.store.Fail(errors.New("down"), backendtest.Renew)
				_ = lease.Renew(t.Context()) // the observer reports the failure
				if want := `could not renew "k" for 10s `; !strings.HasPrefix(j.said.String(), want) {
					t.Errorf("got %q, want %q", &j.said, want)
				}
			})
		})
	}
}

func TestAFailedRenewalAnnouncesAStopOnlyIfOneFollows(t *testing.T) {
	for onLost, want := range map[string]string{
		"kill":   "and pawl will stop the command 5s before that\n",
		"signal": "and pawl will not kill the command (--on-lost=signal)\n",
		"ignore": "and pawl will not kill the command (--on-lost=ignore)\n",
	} {
		t.Run(onLost, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newManualJob(t, pawl.DefaultTTL)
				j.OnLost = onLost
				lease := j.acquire(t, j.client.Mutex("k"))
				j.store.Fail(errors.New("down"), backendtest.Renew)
				_ = lease.Renew(t.Context()) // the observer reports the failure
				if !strings.HasSuffix(j.said.String(), want) {
					t.Errorf("got %q, want it to end with %q", &j.said, want)
				}
			})
		})
	}
}

func TestAFailedReleaseEstimatesWhenTheLastKeyIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newManualJob(t, pawl.DefaultTTL)
		j.start(t, j.acquire(t, j.client.Mutex("early")), pawl.DefaultTTL)
		time.Sleep(10 * time.Second)
		j.leases.MultiLease = append(j.leases.MultiLease, j.acquire(t, j.client.Mutex("late")))
		keyExpires := time.Now().Add(pawl.DefaultTTL)

		j.store.Fail(errors.New("down"))
		j.release()
		j.store.Heal()
		_, printed, _ := strings.Cut(strings.TrimSpace(j.said.String()), "; it expires in about ")
		got, err := time.ParseDuration(printed)
		if want := time.Until(keyExpires); err != nil || (got-want).Abs() >= time.Second {
			t.Errorf("got %q, want about %v", &j.said, want)
		}
		time.Sleep(time.Minute) // for the client's workers
	})
}
