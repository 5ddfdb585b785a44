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
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A signalledTree is a command whose last process exits at the first signal.
type signalledTree struct {
	processTree // for what no test calls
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
				if got := fmt.Sprint(j.attend(false)); got != test.want || !tree.signalled {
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
