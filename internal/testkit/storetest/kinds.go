package storetest

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// busy checks that a held key gives ErrHeld, both for TryAcquire and for an Acquire that times out or
// is cancelled.
func busy(t *testing.T, connect func() driver.Backend) {
	a, b := client(t, connect()), client(t, connect())
	if _, err := answer(patient(t), a.Mutex("busy").Acquire); err != nil {
		t.Fatal(err)
	}
	if _, err := Try(patient(t), b.Mutex("busy")); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("one attempt: got %v, want ErrHeld", err)
	}
	// This wait times out. If that happens before the store's first response, the client can't know
	// that the key is held.
	var answered atomic.Bool
	timed := b.With(pawl.Options{Wait: 250 * time.Millisecond, Observer: &pawl.Observer{Waiting: func(string, *pawl.HeldError) { answered.Store(true) }}})
	if _, err := timed.Mutex("busy").Acquire(t.Context()); !errors.Is(err, pawl.ErrHeld) && (answered.Load() || !errors.Is(err, context.DeadlineExceeded)) {
		t.Errorf("a wait until its deadline: got %v, want ErrHeld", err)
	}
	// This wait is cancelled after the first response, however long that takes.
	ctx, cancel := context.WithCancel(patient(t))
	defer cancel()
	told := b.With(pawl.Options{Observer: &pawl.Observer{Waiting: func(string, *pawl.HeldError) { cancel() }}})
	if _, err := answer(ctx, told.Mutex("busy").Acquire); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("a wait that is cancelled: got %v, want ErrHeld", err)
	}
}

// Down checks that the client reports an outage if the servers close their connections or stop
// responding. It must not report a held key, a lost lease or a permanent error. When the servers are
// back, the same client must work again.
func Down(t *testing.T, s Server) {
	for name, fail := range map[string]func(*testserver.Proxy){
		"hangs up": func(p *testserver.Proxy) { p.Refuse(); p.Reset() },
		"silent":   (*testserver.Proxy).Blackhole,
	} {
		t.Run(name, func(t *testing.T) {
			var (
				proxies []*testserver.Proxy
				addrs   []string
			)
			for _, addr := range s.Addrs {
				p := testserver.StartProxy(t, addr)
				proxies, addrs = append(proxies, p), append(addrs, p.Addr)
			}
			c, key := client(t, s.connect(t, addrs)), "down/"+name
			lease, err := answer(patient(t), c.Mutex(key).Acquire)
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range proxies {
				fail(p)
			}
			outage(t, c, lease)
			for _, p := range proxies {
				p.Heal()
			}
			lockAndUnlock(t, c, key+"/back")
			if err := Release(patient(t), lease); err != nil {
				t.Errorf("the lease from before the outage: %v", err)
			}
		})
	}
}

func outage(t *testing.T, c *pawl.Client, lease *pawl.Lease) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	var all sync.WaitGroup
	for name, call := range map[string]func() error{
		"TryAcquire": func() error { _, err := c.Mutex(lease.Key() + "/try").TryAcquire(ctx); return err },
		"Acquire":    func() error { _, err := c.Mutex(lease.Key() + "/wait").Acquire(ctx); return err },
		"Inspect":    func() error { _, err := c.Inspect(ctx, lease.Key()); return err },
		"Renew":      func() error { return lease.Renew(ctx) },
		"List": func() error {
			for _, err := range c.List(ctx, "") {
				return err
			}
			return nil
		},
	} {
		all.Go(func() {
			if err := call(); err == nil || errors.Is(err, pawl.ErrHeld) || errors.Is(err, pawl.ErrLost) || forGood(err) {
				t.Errorf("%s: got %v, want an outage", name, err)
			}
		})
	}
	all.Wait()
}

// Refused checks a backend that its store rejects permanently. Acquire and TryAcquire must fail at the
// first response, without retrying. The error must match kind, and contain word.
func Refused(t *testing.T, b driver.Backend, kind error, word string) {
	t.Helper()
	ctx, cancel := context.WithCancel(patient(t))
	defer cancel()
	lock := client(t, b).With(pawl.Options{Observer: &pawl.Observer{Trouble: func(op, _ string, err error) {
		if op == "acquire" && !polltest.Unanswered(err) {
			cancel() // the client is about to retry
		}
	}}}).Mutex("refused")
	for _, acquire := range []func(context.Context) (*pawl.Lease, error){lock.Acquire, lock.TryAcquire} {
		_, err := answer(ctx, acquire)
		if !forGood(err) || !errors.Is(err, kind) || errors.Is(err, pawl.ErrHeld) || !strings.Contains(err.Error(), word) {
			t.Errorf("got %v, want %q at the first answer, with %q", err, kind, word)
			return
		}
	}
}

func forGood(err error) bool { return driver.Final(err) || errors.Is(err, fs.ErrPermission) }
