// Package recipetest tests pawl's recipes, such as semaphores, elections and Once, on a store. Package
// drivertest tests the driver contract below them. Every backend runs this suite, so each recipe is
// tested on every store that supports it.
//
// If a store does not support a kind of lock, the suite checks that the recipe returns ErrUnsupported
// and changes nothing, instead of partly working.
//
// [Faults] tests locks while a real store fails.
package recipetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A Harness is a store to run the recipes on.
type Harness struct {
	// New prepares a store for t, and returns a func that connects to it. Each connection represents
	// another process. The store may be shared with concurrent tests. The suite closes the backends.
	New func(t *testing.T) (connect func() driver.Backend)

	// Wrap runs one check, for example in a synctest bubble. If it is nil, the recipes are tested
	// concurrently, on the real clock.
	Wrap func(t *testing.T, check func(*testing.T))

	// TTL sets the pace of the suite: periods, graces and limits are multiples of it. The store must
	// support a TTL this short. The default is 2s.
	TTL time.Duration
}

// Run tests the recipes on the store of h.
func Run(t *testing.T, h Harness) {
	if h.TTL == 0 {
		h.TTL = 2 * time.Second
	}
	var running sync.WaitGroup
	defer running.Wait()
	awake := make(chan struct{}, 3) // more active checks would only slow each other's requests
	for _, r := range recipes() {
		if h.Wrap != nil {
			t.Run(r.name, func(t *testing.T) { r.run(t, h, awake) })
			continue
		}
		running.Go(func() { // the checks mostly sleep
			t.Run(r.name, func(t *testing.T) { r.run(t, h, awake) })
		})
	}
}

// A recipe is a feature that is built from locks, with its checks.
type recipe struct {
	name   string
	shares bool // it needs shared locks, which some stores don't support
	checks []check
}

type check struct {
	name string
	run  func(*stage)
}

func recipes() []recipe {
	return []recipe{
		{"Semaphore", true, semaphore()},
		{"ReadersAndWriters", true, readersAndWriters()},
		{"Weighted", true, weighted()},
		{"Downgrade", true, downgrade()},
		{"Inspect", false, inspect()},
		{"Multi", false, multi()},
		{"Election", false, election()},
		{"Reentrant", false, reentrant()},
		{"Once", false, once()},
		{"AskRelease", false, askRelease()},
		{"ForceRelease", false, forceRelease()},
		{"OwnHolder", false, ownHolder()},
		{"Grace", false, grace()},
		{"MaxHold", false, maxHold()},
		{"Overload", false, overload()},
	}
}

// run starts the checks in order. It starts the next one when the previous one has finished or has
// called sleeps.
func (r recipe) run(t *testing.T, h Harness, awake chan struct{}) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, c := range r.checks {
		awake <- struct{}{}
		busy, idle := context.WithCancel(context.Background())
		run := func(t *testing.T) {
			s := newStage(t, h)
			if h.Wrap == nil {
				s.sleeps = idle
			}
			if !r.shares || !s.refusesShares() {
				c.run(s)
			}
		}
		running.Go(func() {
			defer idle()
			if h.Wrap == nil {
				t.Run(c.name, run)
			} else {
				t.Run(c.name, func(t *testing.T) { h.Wrap(t, run) })
			}
		})
		<-busy.Done()
		<-awake
	}
}

// A stage holds the state of one check: its store and its clients.
type stage struct {
	*testing.T
	connect func() driver.Backend
	ttl     time.Duration
	ctx     context.Context // cancelled if nothing is acquired or released for a long time
	moved   func()          // restarts the timeout of ctx
	prefix  string
	virtual bool // the clock is virtual, so there are no pauses
	traits  driver.Traits
	sleeps  func()       // called before a long sleep, to let the next check start
	a, b    *pawl.Client // two clients, as if in different processes
}

// shortTTL is for checks that last longer than a lease's TTL. It is long enough to survive a machine
// pause of several seconds, so the checks can treat every error as a failure.
const shortTTL = 10 * time.Second

var stages atomic.Int64

func newStage(t *testing.T, h Harness) *stage {
	s := &stage{T: t, connect: h.New(t), ttl: h.TTL, virtual: h.Wrap != nil, sleeps: func() {}}
	s.ctx, s.moved = polltest.WhileMoving(t)
	s.prefix = fmt.Sprintf("%s#%d/", t.Name(), stages.Add(1))
	s.a, s.b = s.client(&pawl.Options{Label: "a"}), s.client(&pawl.Options{Label: "b"})
	return s
}

// key returns a key that no other check uses.
func (s *stage) key(name string) string { return s.prefix + name }

// client returns a client with its own backend, like another process. Unless opts sets a TTL, its
// leases are long and are renewed every second, because notices arrive with renewals.
func (s *stage) client(opts *pawl.Options) *pawl.Client {
	s.Helper()
	if opts.TTL == 0 {
		opts.TTL, opts.RenewEvery = 30*time.Second, time.Second
	}
	c, _ := s.severable(opts)
	return c
}

// severable returns a client and its connection to the store, which a check can cut. The TTL is
// shortTTL unless opts sets another.
func (s *stage) severable(opts *pawl.Options) (*pawl.Client, *wire) {
	s.Helper()
	granted := func() {}
	if opts.TTL == 0 {
		opts.TTL, granted = shortTTL, s.sleeps // the check will wait for that TTL to pass
	}
	b := newWire(s.connect(), granted)
	s.traits = b.Traits()
	c, err := pawl.New(b, opts)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		if err := c.Close(); err != nil && !b.Failing() && !s.closedEarly(err) {
			s.Errorf("close of %s: %v", opts.Label, err)
		}
		if err := b.Backend.Close(); err != nil {
			s.Errorf("close of the backend of %s: %v", opts.Label, err)
		}
	})
	return c, b
}

// refusesShares reports whether the store supports only exclusive locks. If so, it checks that all
// requests for shares fail with ErrUnsupported and leave nothing behind.
func (s *stage) refusesShares() bool {
	s.Helper()
	_, err := polltest.Value(s.ctx, s.answer, s.a.ReadLock(s.key("probe")).TryAcquire)
	if !errors.Is(err, pawl.ErrUnsupported) {
		return false
	}
	if s.traits.Counting {
		s.Errorf("the store claims to count, and refuses a share: %v", err)
	}
	if _, err := polltest.Value(s.ctx, s.answer, s.a.Semaphore(s.key("probe"), 2).TryAcquire); !errors.Is(err, pawl.ErrUnsupported) {
		s.Errorf("a permit: got %v, want ErrUnsupported as a reader gets", err)
	}
	if _, err := s.a.Semaphore(s.key("probe"), 2).Available(s.ctx); !errors.Is(err, pawl.ErrUnsupported) {
		s.Errorf("free permits: got %v, want ErrUnsupported", err)
	}
	s.available(s.a.Mutex(s.key("probe")), 1)
	s.empty(s.key("probe"))
	return true
}

func (s *stage) acquire(l *pawl.Lock) *pawl.Lease {
	s.Helper()
	lease, err := polltest.Value(s.ctx, s.answer, l.Acquire)
	if err != nil {
		s.Fatalf("acquire: %v", err)
	}
	s.moved()
	return lease
}

func (s *stage) refuse(l *pawl.Lock, why string) {
	s.Helper()
	if lease, err := polltest.Value(s.ctx, s.answer, l.TryAcquire); !errors.Is(err, pawl.ErrHeld) {
		s.Errorf("%s: got %v, want ErrHeld", why, err)
		if err == nil {
			s.release(lease)
		}
	}
}

func (s *stage) release(lease releaser) {
	s.Helper()
	if err := s.released(lease); err != nil {
		s.Errorf("release: %v", err)
	}
	s.moved()
}

// available checks how many more holders l has room for.
func (s *stage) available(l *pawl.Lock, want int) {
	s.Helper()
	if n, err := polltest.Value(s.ctx, s.answer, l.Available); n != want || err != nil {
		s.Errorf("available: got %d, %v, want %d", n, err, want)
	}
}

// empty checks that nobody holds key, or waits for it.
func (s *stage) empty(key string) {
	s.Helper()
	polltest.Until(s.T, "no claim left on "+key, func() bool {
		st, err := s.a.Inspect(s.ctx, key)
		return err == nil && len(st.Holders) == 0
	})
}

// waiting blocks until n claims are queued for key. On a store without a queue, it returns
// immediately.
func (s *stage) waiting(key string, n int) {
	s.Helper()
	if !s.traits.Fair {
		return
	}
	polltest.Until(s.T, fmt.Sprintf("%d claims in the queue", n), func() bool {
		st, err := s.a.Inspect(s.ctx, key)
		return err == nil && st.Waiting == n
	})
}

// receive returns the next value from ch, or fails the test if the check hangs.
func receive[T any](s *stage, ch <-chan T, what string) T {
	s.Helper()
	select {
	case v := <-ch:
		return v
	case <-s.ctx.Done():
		s.Fatalf("waited in vain for %s: %v", what, context.Cause(s.ctx))
		panic("not reached")
	}
}

// A got is the result of an acquire.
type got struct {
	who   string
	lease *pawl.Lease
	err   error
	at    time.Time
}

// start acquires l in a goroutine, and sends the result, labelled who, on the channel to.
func (s *stage) start(who string, l *pawl.Lock, to chan<- got) {
	go func() {
		lease, err := l.Acquire(s.ctx)
		to <- got{who, lease, err, time.Now()}
	}()
}

// next returns the lease of the next result from start, which must be labelled want.
func (s *stage) next(from <-chan got, want string) *pawl.Lease {
	s.Helper()
	g := receive(s, from, "the grant of "+want)
	if g.err != nil || g.who != want {
		s.Fatalf("next: got %s, error %v, want %s", g.who, g.err, want)
	}
	return g.lease
}

// renewing returns a client with shortTTL, and a duration after which its leases would have expired
// without renewals.
func (s *stage) renewing() (*pawl.Client, time.Duration) {
	s.Helper()
	c, _ := s.severable(&pawl.Options{Label: "renews", RenewEvery: shortTTL / 5})
	return c, shortTTL + shortTTL/5
}

// notBefore checks that at is no sooner than d after start.
func (s *stage) notBefore(at, start time.Time, d time.Duration, what string) {
	s.Helper()
	const rounding = 2 * time.Millisecond // stores count in milliseconds
	if took := at.Sub(start); took < d-rounding {
		s.Errorf("%s: after %v, want no sooner than %v", what, took, d)
	}
}

// A wire is one client's connection to the store, which a check can cut.
type wire struct {
	backendtest.Faulty
	mute atomic.Bool // lose the response to the next release
}

var errCut = errors.New("the line to the store is cut")

// newWire returns a wire to b. It calls granted after each grant.
func newWire(b driver.Backend, granted func()) *wire {
	w := &wire{Faulty: backendtest.Faulty{Backend: b}}
	w.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		g, err := b.Acquire(ctx, c)
		if err == nil {
			granted()
		}
		return g, err
	}
	w.After = func(_ context.Context, op backendtest.Op) error {
		if op == backendtest.Release && w.mute.Swap(false) {
			return errCut
		}
		return nil
	}
	return w
}

// cut makes all acquires, renewals and releases fail until Heal is called.
func (w *wire) cut() { w.Fail(errCut, backendtest.Acquire, backendtest.Renew, backendtest.Release) }
