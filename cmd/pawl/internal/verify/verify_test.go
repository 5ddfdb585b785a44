package verify

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// careless is a buggy backend whose Release frees the key, whoever holds it.
type careless struct{ driver.Backend }

func (b careless) Release(ctx context.Context, c driver.Claim) error {
	state, err := b.Inspect(ctx, c.Key, driver.Query{Limit: 100, AllowStale: true})
	if err != nil {
		return err
	}
	for _, h := range state.Holders {
		if h.Held {
			c = h.Claim
		}
	}
	return b.Backend.Release(ctx, c)
}

// necromancer is a buggy backend whose Renew recreates a lock that has expired.
type necromancer struct {
	driver.Backend
	ids *driver.Identity

	mu    sync.Mutex
	again map[string]driver.Claim // by ID, the replacement of an expired claim; guarded by mu
}

func (b *necromancer) known(c driver.Claim) driver.Claim {
	b.mu.Lock()
	defer b.mu.Unlock()
	if again, ok := b.again[c.ID]; ok {
		return again
	}
	return c
}

func (b *necromancer) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Renew(ctx, b.known(c))
	if errors.Is(err, driver.ErrLost) {
		again := c
		again.ID, again.Grant, again.Queue = b.ids.Next(), driver.Grant{}, false
		if g, err = b.Backend.Acquire(ctx, again); err == nil {
			again.Grant = g
			b.mu.Lock()
			b.again[c.ID] = again
			b.mu.Unlock()
		}
	}
	g.Token = c.Grant.Token
	return g, err
}

func (b *necromancer) Release(ctx context.Context, c driver.Claim) error {
	return b.Backend.Release(ctx, b.known(c))
}

// optimist is a buggy backend that counts the TTL from the response, however late that arrives.
type optimist struct{ driver.Backend }

func (b optimist) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	sent := time.Now()
	g, err := b.Backend.Acquire(ctx, c)
	g.TTL += time.Since(sent)
	return g, err
}

func (b optimist) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	sent := time.Now()
	g, err := b.Backend.Renew(ctx, c)
	g.TTL += time.Since(sent)
	return g, err
}

// forgetful is a backend that reports a claim as lost when its holder renews it. Nobody else gets the
// lock early, which in a real store would be due to luck or a quarantine.
type forgetful struct{ driver.Backend }

func (b forgetful) Renew(context.Context, driver.Claim) (driver.Grant, error) {
	return driver.Grant{}, &driver.LostError{Reason: "forgotten"}
}

// play runs the verification in a synctest bubble, where a minute takes no real time. plant injects a
// bug between the clients and their connection, where a client library would be.
func play(t *testing.T, seed uint64, plant func(driver.Backend) driver.Backend, change ...func(*Config)) (result *Result) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(nil)
		defer store.Close()
		cfg := Config{
			Connect:  func(lay func() *Wire) (driver.Backend, error) { return plant(lay().Backend(open{store})), nil },
			Clients:  16,
			Duration: time.Minute,
			Seed:     seed,
		}
		for _, set := range change {
			set(&cfg)
		}
		var err error
		result, err = Run(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
	})
	return result
}

// open wraps a shared backend, so that one client can't close it for the others.
type open struct{ driver.Backend }

func (open) Close() error { return nil }

func TestMistakesOfABackendAreFound(t *testing.T) {
	for name, plant := range map[string]func(driver.Backend) driver.Backend{
		"a release that does not check the token": func(b driver.Backend) driver.Backend { return careless{b} },
		"a renewal that re-creates": func(b driver.Backend) driver.Backend {
			return &necromancer{Backend: b, ids: driver.NewIdentity("again"), again: make(map[string]driver.Claim)}
		},
		"validity counted from the answer": func(b driver.Backend) driver.Backend { return optimist{b} },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(5) {
				r := play(t, seed+1, plant)
				if !slices.ContainsFunc(r.Violations, func(v history.Violation) bool { return v.Property == history.NoOverlap }) {
					t.Errorf("seed %d: got %v after %d grants, want an overlap", seed+1, r.Violations, r.Acquired)
				}
			}
		})
	}
}

// A store that loses held locks fails the verification, even if no two holders overlapped. With a
// quarantine that is no violation, because holders can't overlap.
func TestAStoreThatForgetsIsNotSound(t *testing.T) {
	plant := func(b driver.Backend) driver.Backend { return forgetful{b} }
	r := play(t, 1, plant)
	if len(r.Violations) == 0 || len(r.Violations) != r.Early || r.Violations[0].Property != Forgotten {
		t.Errorf("got %d violations, %d locks forgotten, want each of them to be one: %v", len(r.Violations), r.Early, r.Violations)
	}
	r = play(t, 1, plant, func(c *Config) { c.Forgets = true })
	if len(r.Violations) > 0 || r.Early == 0 {
		t.Errorf("with a quarantine: got %v, %d locks forgotten, want some, and no violation", r.Violations, r.Early)
	}
}

// sluggish is a backend that delays the release of a run's first lock until its TTL has elapsed.
type sluggish struct{ driver.Backend }

func (b sluggish) Release(ctx context.Context, c driver.Claim) error {
	if c.Label == "" {
		time.Sleep(c.TTL)
	}
	return b.Backend.Release(ctx, c)
}

func TestARunGoesOnIfItsFirstLockIsLost(t *testing.T) {
	r := play(t, 1, func(b driver.Backend) driver.Backend { return sluggish{b} })
	if !r.Conclusive() || len(r.Violations) > 0 {
		t.Errorf("got %d grants and %v, want a sound run", r.Acquired, r.Violations)
	}
}

// drowsy is a backend that grants a run's first lock, but times out instead of responding.
type drowsy struct {
	driver.Backend
	until time.Time
}

func (b drowsy) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Acquire(ctx, c)
	if time.Now().Before(b.until) {
		time.Sleep(c.TTL / 10)
		return driver.Grant{}, context.DeadlineExceeded
	}
	return g, err
}

func TestARunBeginsAfterASlowMoment(t *testing.T) {
	r := play(t, 1, func(b driver.Backend) driver.Backend { return drowsy{b, time.Now().Add(time.Second)} })
	if !r.Conclusive() || len(r.Violations) > 0 {
		t.Errorf("got %d grants and %v, want a sound run", r.Acquired, r.Violations)
	}
}

// partial is a backend that grants locks to only one of the clients.
type partial struct{ driver.Backend }

func (b partial) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if c.Label != "client 1" && c.Label != "" {
		return driver.Grant{}, &driver.HeldError{}
	}
	return b.Backend.Acquire(ctx, c)
}

// If no lock ever changed hands, the absence of overlaps proves nothing, so the run is inconclusive.
func TestAStoreWhoseLocksGoToNobodyElseIsNotJudged(t *testing.T) {
	r := play(t, 1, func(b driver.Backend) driver.Backend { return partial{b} })
	if r.Acquired < 10 || r.Conclusive() {
		t.Errorf("got %d grants, %d to another client, said to tell something: %v", r.Acquired, r.HandedOver, r.Conclusive())
	}
}

// hanging wraps b so that it stops responding at the time after.
func hanging(b driver.Backend, after time.Time) driver.Backend {
	return &backendtest.Faulty{Backend: b, Before: func(ctx context.Context, _ backendtest.Op) error {
		if time.Now().Before(after) {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}}
}

func TestAStoreThatHangsDoesNotHoldUpTheVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(nil)
		defer store.Close()
		began := time.Now()
		r, err := Run(t.Context(), Config{
			Connect: func(lay func() *Wire) (driver.Backend, error) {
				return hanging(lay().Backend(open{store}), began.Add(30*time.Second)), nil
			},
			Clients: 200, Duration: time.Minute, Seed: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 80*time.Second || r.Silent == nil {
			t.Errorf("got a verdict on a minute after %v, and %v of the store; want it soon after the minute, and that the store is silent", took, r.Silent)
		}
	})
}

func TestASoundStoreIsFoundSound(t *testing.T) {
	for seed := range uint64(5) {
		r := play(t, seed+1, func(b driver.Backend) driver.Backend { return b })
		if len(r.Violations) > 0 || r.Early > 0 || r.Left > 0 || r.Trouble != nil {
			t.Errorf("seed %d: got %v, %d ended early, %d left, %v; want a sound store", seed+1, r.Violations, r.Early, r.Left, r.Trouble)
		}
		for _, f := range []Fault{Pause, Delay, Loss, Outage} {
			if r.Faults[f] == 0 {
				t.Errorf("seed %d: no %s, so that nothing is shown", seed+1, f)
			}
		}
		if !r.Conclusive() || r.Acquired < 500 || r.HandedOver < r.Acquired/4 || r.Refused == 0 {
			t.Errorf("seed %d: got %d grants, %d to another client, %d writes refused, which shows little", seed+1, r.Acquired, r.HandedOver, r.Refused)
		}
	}
}
