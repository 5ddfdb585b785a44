package supervise

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// slowBackend returns a store that delays its responses to acquires and renewals.
func slowBackend(acquire, renew time.Duration) driver.Backend {
	b := &backendtest.Faulty{Backend: memory.New(nil), After: backendtest.Sleep(acquire, backendtest.Acquire)}
	return &backendtest.Faulty{Backend: b, After: backendtest.Sleep(renew, backendtest.Renew)}
}

func TestALeaseThatExpiresBeforeTheCommandStartsAdvisesALongerTTL(t *testing.T) {
	for ttl, advised := range map[time.Duration]bool{10 * time.Millisecond: true, time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New(nil)
			client, err := pawl.New(store, &pawl.Options{TTL: ttl, RenewEvery: -1})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			l, err := client.Mutex("k").Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(ttl)
			j := Job{Printer: printer(t), leases: &Locks{pawl.MultiLease{l}, store, "mem://", ttl}}
			if err := j.refresh(); !errors.Is(err, ErrNotKept) || strings.Contains(err.Error(), "try a longer --ttl than "+ttl.String()) != advised {
				t.Errorf("TTL %v: got %v, want ErrNotKept, with advice: %t", ttl, err, advised)
			}
		})
	}
}

// If a grant arrives so late that the command would be stopped immediately, the lease is renewed
// before the command starts. If the renewal is just as slow, the lock is released.
func TestSlowGrantIsRenewedBeforeTheCommandStarts(t *testing.T) {
	const (
		ttl       = 12 * time.Second
		slow      = 1700 * time.Millisecond
		killAfter = 8 * time.Second
	)
	for _, test := range []struct {
		renew time.Duration
		want  error
	}{
		{0, nil},
		{slow, ErrNotKept},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := slowBackend(slow, test.renew)
			j := Job{Printer: printer(t), Timing: Timing{KillAfter: killAfter, RenewEvery: time.Second}}
			client, err := pawl.New(s, &pawl.Options{TTL: ttl, RenewEvery: time.Second, Observer: j.Observer()})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			lease, err := client.Mutex("k").Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer lease.Release(t.Context())
			if lease.Check(killAfter) == nil {
				t.Fatalf("got %v left of the lease, want less than %v", time.Until(lease.Deadline()), killAfter)
			}
			j.leases = &Locks{pawl.MultiLease{lease}, s, "mem://", ttl}
			err = j.refresh()
			if test.want == nil {
				if err != nil || lease.Check(killAfter) != nil {
					t.Errorf("renewals take %v: got %v and %v left, want the lease renewed", test.renew, err, time.Until(lease.Deadline()))
				}
				return
			}
			if !errors.Is(err, test.want) {
				t.Errorf("renewals take %v: got %v, want %v", test.renew, err, test.want)
			}
			if state, err := client.Inspect(t.Context(), "k"); err != nil || view.Held(state) {
				t.Errorf("renewals take %v: got %+v, %v, want the lock released", test.renew, state, err)
			}
		})
	}
}

// Slow responses must not stop the command. TERM must still come as long before the lease expires in
// the store as it does with fast responses.
func TestSlowAnswersDoNotStopTheCommand(t *testing.T) {
	const ttl = 3 * time.Second
	for _, slow := range []time.Duration{0, 300 * time.Millisecond, 600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			timing, err := Fit(ttl, 0, false)
			if err != nil {
				t.Fatal(err)
			}
			s, j := slowBackend(0, slow), Job{Printer: printer(t), Timing: timing, OnLost: "kill"}
			client, err := pawl.New(s, &pawl.Options{TTL: ttl, RenewEvery: timing.RenewEvery})
			if err != nil {
				t.Fatal(err)
			}
			defer time.Sleep(slow) // let a renewal in flight finish
			defer client.Close()
			lease, err := client.Mutex("k").Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			j.leases = &Locks{pawl.MultiLease{lease}, s, "mem://", ttl}
			for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if !j.mayGoOn() {
					t.Fatalf("answers take %v: got the command stopped with %v left", slow, time.Until(lease.Deadline()))
				}
				if got, want := j.termLeadTime()+lease.Margin(), timing.KillAfter+ttl/10; got < want {
					t.Fatalf("answers take %v: got TERM %v before the end in the store, want %v", slow, got, want)
				}
			}
		})
	}
}

// If a stop signal arrives between the acquire and the command's start, the command is not started.
func TestStopSignalBeforeTheStartReleases(t *testing.T) {
	s := memory.New(nil)
	j := Job{Printer: printer(t), Path: "/no/such/command", Argv: []string{"x"}}
	client, err := pawl.New(s, &pawl.Options{Observer: j.Observer()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	signals := make(chan os.Signal, 2)
	signals <- syscall.SIGWINCH
	signals <- syscall.SIGTERM
	err = j.Run(&Locks{pawl.MultiLease{lease}, s, "mem://", pawl.DefaultTTL}, signals)
	var f *ExitError
	if !errors.As(err, &f) || f.Signal != syscall.SIGTERM {
		t.Errorf("got %v, want death by TERM", err)
	}
	if state, err := client.Inspect(t.Context(), "k"); err != nil || view.Held(state) {
		t.Errorf("got %+v, %v, want the lock released", state, err)
	}
}

// Two renewals fit in before TERM would be sent, so that a single failed renewal does not stop a
// healthy command.
func TestRenewalsComeBeforeTerm(t *testing.T) {
	for _, test := range []struct {
		ttl, killAfter time.Duration // a killAfter of 0 means that the flag is not set
		want           Timing
	}{
		{30 * time.Second, 0, Timing{5 * time.Second, 500 * time.Millisecond, 10 * time.Second, time.Second}},
		{2 * time.Second, 0, Timing{500 * time.Millisecond, 200 * time.Millisecond, 540 * time.Millisecond, 200 * time.Millisecond}},
		{30 * time.Second, 25 * time.Second, Timing{25 * time.Second, 500 * time.Millisecond, 1600 * time.Millisecond, time.Second}},
		{30 * time.Second, time.Millisecond, Timing{500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second, time.Second}},
	} {
		got, err := Fit(test.ttl, test.killAfter, test.killAfter != 0)
		if err != nil || got != test.want {
			t.Errorf("--ttl %v --kill-after %v: got %+v, %v, want %+v", test.ttl, test.killAfter, got, err, test.want)
		}
	}
}

func printer(t *testing.T) Printer {
	return Printer{Say: t.Logf, More: t.Logf, Note: t.Logf, Reason: error.Error}
}
