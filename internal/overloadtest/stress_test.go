package overloadtest

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var seeds = flag.Int("seeds", 300, "how many seeds of random callers to play")

const (
	gateSeeds = 24
	permits   = 3
)

func TestRandomCallers(t *testing.T) { playSeeds(t, 0, gateSeeds) }

func TestMoreRandomCallers(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	testserver.SkipInGate(t)
	playSeeds(t, gateSeeds, *seeds)
}

func playSeeds(t *testing.T, from, to int) {
	for seed := from; seed < to; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			d := newDice(uint64(seed))
			play(t, pick(d, 0, 2*ms, 6*ms, 20*ms), func(s *scene) { newStress(s, d).run(d) })
		})
	}
}

// dice throw whole milliseconds, so that many events coincide.
type dice struct {
	mu     sync.Mutex
	random *rand.Rand
}

func newDice(seed uint64) *dice { return &dice{random: rand.New(rand.NewPCG(seed, 0))} }

func (d *dice) below(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.random.IntN(n)
}

func (d *dice) split() *dice     { return newDice(uint64(d.below(1 << 30))) }
func (d *dice) oneIn(n int) bool { return d.below(n) == 0 }
func (d *dice) upTo(most time.Duration) time.Duration {
	return time.Duration(d.below(int(most/ms)+1)) * ms
}
func pick[T any](d *dice, from ...T) T { return from[d.below(len(from))] }

// A stress is one run of random callers on the keys k and other.
type stress struct {
	*scene
	judge   *judge
	options pawl.Options
	limit   time.Duration // of most waits
	faults  int           // percentage of the acquires and releases that meet a fault
	unusual int           // one in so many calls has other options, and as many another recipe
}

func newStress(s *scene, d *dice) *stress {
	r := &stress{scene: s, judge: newJudge(s), limit: pick(d, 40*ms, 150*ms, 500*ms), faults: pick(d, 0, 0, 3, 15), unusual: pick(d, 2, 10, 100)}
	// With the long TTL, a leaked claim is still there at the end.
	r.options = pawl.Options{TTL: pick(d, 600*ms, time.Hour, time.Hour), RenewEvery: 100 * ms, Label: "usual", Handover: 16, Observer: r.judge.observer()}
	s.store.noBlocks, s.store.singleRoundTrip = d.oneIn(2), d.oneIn(2)
	network := d.split()
	s.store.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		return r.send(ctx, network, func() (driver.Grant, error) {
			if end, _ := ctx.Deadline(); time.Now().After(end) {
				return driver.Grant{}, driver.ErrRefused
			}
			return s.store.Backend.Acquire(context.Background(), c)
		})
	}
	s.store.OnRelease = func(ctx context.Context, c driver.Claim) error {
		_, err := r.send(ctx, network, func() (driver.Grant, error) { return driver.Grant{}, s.store.Backend.Release(context.Background(), c) })
		return err
	}
	return r
}

// send executes a request once, twice, late or never.
func (r *stress) send(ctx context.Context, d *dice, execute func() (driver.Grant, error)) (none driver.Grant, _ error) {
	if d.below(100) >= r.faults {
		return execute()
	}
	switch d.below(6) {
	case 0:
		return none, driver.ErrRefused
	case 1:
		<-ctx.Done()
		return none, ctx.Err()
	case 2:
		time.AfterFunc(d.upTo(300*ms), func() { execute() })
		return none, errReset
	case 3:
		execute()
		return none, errReset
	case 4:
		execute()
	default:
		defer time.Sleep(d.upTo(300 * ms))
	}
	return execute()
}

func (r *stress) run(d *dice) {
	clients := make([]*pawl.Client, pick(d, 1, 2, 5))
	for i := range clients {
		clients[i] = r.client()
	}
	var running atomic.Int64
	gap := pick(d, 5*ms, 15*ms, 50*ms)
	for range 400 {
		i := d.below(len(clients))
		c, own := clients[i], d.split()
		running.Add(1)
		go func() {
			defer running.Add(-1)
			r.call(c, own)
		}()
		time.Sleep(d.upTo(gap))
		switch {
		case d.oneIn(100):
			r.judge.revoke(d.oneIn(2))
		case d.oneIn(500):
			go c.Close()
			clients[i] = r.client()
		case d.oneIn(300) && r.faults > 0:
			r.store.Fail(driver.ErrRefused)
			time.AfterFunc(d.upTo(second), r.store.Heal)
		}
	}
	time.Sleep(5 * time.Minute)
	r.want("calls that are stuck", int(running.Load()), 0, 0)
	for _, c := range clients {
		for _, key := range []string{"k", "other"} {
			if state, err := c.Inspect(r.Context(), key); err != nil || len(state.Holders) > 0 {
				r.Errorf("%s at the end: got %+v and %v, want no claim", key, state.Holders, err)
			}
		}
	}
	r.judge.finish()
}

// mayKeep reports whether a release may keep the key. Such a release is not repeated, so a delayed
// acquire can then stay for its TTL.
func (r *stress) mayKeep() bool { return r.faults == 0 || r.options.TTL < time.Minute }

func (r *stress) pickOptions(d *dice) *pawl.Options {
	o := r.options
	switch d.below(7 * r.unusual) {
	case 0:
		o.TTL *= 2
	case 1:
		o.TTL, o.Grace = o.TTL/2, o.TTL/2
	case 2:
		o.Label = "unusual"
	case 3:
		o.MaxHold = 80 * ms
	case 4:
		o.Handover = pick(d, 1, 2)
	case 5:
		o.Observer = r.judge.observer()
	case 6:
		if r.mayKeep() {
			o.MinHold = 30 * ms
		}
	}
	return &o
}

func (r *stress) pickContext(d *dice) context.Context {
	ctx := r.Context()
	if !d.oneIn(30) {
		ctx = r.within(pick(d, r.limit, r.limit, ms+d.upTo(600*ms)))
	}
	if d.oneIn(5) {
		ctx = cancelledAfter(ctx, d.upTo(200*ms))
	}
	return ctx
}

func (r *stress) call(c *pawl.Client, d *dice) {
	o, recipe := r.pickOptions(d), "mutex"
	if d.oneIn(r.unusual) {
		recipe = pick(d, "share", "share", "multi", "election", "once", "try", "downgrade", "nested", "detach")
	}
	c = c.With(*o)
	ctx := context.WithValue(r.pickContext(d), optionsKey{}, o)
	leases, err := r.acquire(ctx, c, recipe, pick(d, "k", "k", "k", "other"))
	if end, timed := ctx.Deadline(); timed && time.Now().After(end) {
		r.Errorf("%s: returned %v after its deadline", recipe, time.Since(end))
	}
	if err != nil {
		if !r.explains(ctx, recipe, err) {
			r.Errorf("%s: got %v, but its context has %v", recipe, err, ctx.Err())
		}
		return
	}
	for _, l := range leases {
		r.judge.enter(l, o)
		defer l.Release(ctx)
		defer r.judge.exit(l, o)
	}
	r.use(context.WithoutCancel(ctx), c, recipe, leases[0])
	time.Sleep(pick(d, 0, ms, 10*ms, 10*ms, 20*ms, 20*ms, 40*ms, 130*ms))
}

func allPermits(c *pawl.Client, key string) *pawl.Lock { return c.Weighted(key, permits, permits) }

func (r *stress) acquire(ctx context.Context, c *pawl.Client, recipe, key string) (pawl.MultiLease, error) {
	acquire := allPermits(c, key).Acquire
	switch {
	case recipe == "multi":
		return c.Multi(allPermits(c, "k"), allPermits(c, "other")).Acquire(ctx)
	case recipe == "share":
		acquire = c.Semaphore(key, permits).Acquire
	case recipe == "election":
		acquire = c.Election(key).Campaign
	case recipe == "try":
		acquire = c.Mutex(key).TryAcquire
	case recipe == "once" && r.mayKeep():
		acquire = c.Once(key, 50*ms).Lock().Acquire
	}
	lease, err := acquire(ctx)
	return pawl.MultiLease{lease}, err
}

// explains reports whether a call has its own reason for err, and has not inherited another caller's.
func (r *stress) explains(ctx context.Context, recipe string, err error) bool {
	switch {
	case errors.Is(err, ctx.Err()), errors.Is(err, pawl.ErrClosed), recipe == "try":
		return true
	case recipe == "multi" && errors.Is(err, pawl.ErrLost):
		return true
	}
	return r.faults > 0 && !errors.Is(err, context.Canceled) && !errors.Is(err, pawl.ErrHeld)
}

func (r *stress) use(ctx context.Context, c *pawl.Client, recipe string, l *pawl.Lease) {
	switch recipe {
	case "downgrade":
		l.Downgrade(r.within(second), c.Semaphore(l.Key(), permits))
	case "nested":
		inner, err := allPermits(c, l.Key()).Reentrant().Acquire(l.Context(ctx))
		if err == nil {
			inner.Release(ctx)
		} else if l.Valid() && !errors.Is(err, pawl.ErrClosed) {
			r.Errorf("re-entering: got %v, want a lease", err)
		}
	case "detach":
		if handle, err := l.Detach(ctx); err == nil {
			other, _ := pawl.New(r.store.Backend, nil)
			defer other.Close() // releases the lease
			other.Resume(ctx, handle)
		}
	}
}
