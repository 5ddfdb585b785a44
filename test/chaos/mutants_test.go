package chaos_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// careless is a buggy backend whose Release frees the key, whoever holds it.
type careless struct {
	driver.Backend
	rdb goredis.UniversalClient
}

func (b careless) Release(ctx context.Context, c driver.Claim) error {
	if err := b.rdb.Del(ctx, "lock:"+c.Key).Err(); err != nil {
		return err
	}
	return b.Backend.Release(ctx, c)
}

// necromancer is a buggy backend whose Renew recreates a lock that is gone.
type necromancer struct {
	driver.Backend
	rdb goredis.UniversalClient
}

func (b necromancer) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Renew(ctx, c)
	if !errors.Is(err, driver.ErrLost) {
		return g, err
	}
	g = c.Grant
	g.TTL = c.TTL
	return g, b.rdb.Set(ctx, "lock:"+c.Key, c.ID, ttl).Err() // a short TTL, because the round waits for the key to expire
}

// optimist is a buggy backend that reports a longer TTL to the witness than the store applies, like a
// client that counts from a late response. The real TTL is short, so the store soon grants the key to
// the next waiter.
type optimist struct{ driver.Backend }

func (b optimist) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if c.TTL != unrenewed.TTL {
		return b.Backend.Acquire(ctx, c)
	}
	c.TTL = ttl
	g, err := b.Backend.Acquire(ctx, c)
	g.TTL = unrenewed.TTL
	return g, err
}

// hoarder is a buggy backend whose Renew removes the expiry from the key's line.
type hoarder struct {
	driver.Backend
	rdb goredis.UniversalClient
}

func (b hoarder) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Renew(ctx, c)
	b.rdb.Persist(ctx, "pawl.line:{lock:"+c.Key+"}")
	return g, err
}

// counter is a buggy backend that takes its tokens from a Redis key that the server may lose. It
// disables hand-overs, so each claim has one lease.
type counter struct {
	driver.Backend
	rdb  goredis.UniversalClient
	mu   sync.Mutex
	own  map[string]uint64 // by claim ID, the token from the counter; guarded by mu
	real map[string]uint64 // by claim ID, the store's real token; guarded by mu
}

// counterKey is named like a fence key, which the checks allow to live long.
const counterKey = "pawl.fence:counter"

// newCounter starts the counter high, so that any token issued after the counter is lost is below the
// witness's.
func newCounter(b driver.Backend, rdb goredis.UniversalClient) driver.Backend {
	rdb.Set(context.Background(), counterKey, 1_000_000, time.Hour)
	return &counter{Backend: b, rdb: rdb}
}

func (b *counter) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Block, c.Grant.Token = 1, b.known(c)
	g, err := b.Backend.Acquire(ctx, c)
	if err != nil {
		return g, err
	}
	next, err := b.rdb.Incr(ctx, counterKey).Result()
	if err != nil {
		return driver.Grant{}, err
	}
	b.rdb.Expire(ctx, counterKey, time.Hour) // a key without an expiry would be a different bug
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own == nil {
		b.own, b.real = make(map[string]uint64), make(map[string]uint64)
	}
	if b.real[c.ID] != g.Token {
		b.own[c.ID], b.real[c.ID] = uint64(next), g.Token
	}
	g.Token = b.own[c.ID]
	return g, nil
}

func (b *counter) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	shown := c.Grant.Token
	c.Grant.Token = b.known(c)
	g, err := b.Backend.Renew(ctx, c)
	g.Token = shown
	return g, err
}

func (b *counter) Release(ctx context.Context, c driver.Claim) error {
	c.Grant.Token = b.known(c)
	return b.Backend.Release(ctx, c)
}

// known returns the store's real token for c.
func (b *counter) known(c driver.Claim) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.real[c.ID]
}

// yes is a buggy guard that accepts every write.
type yes struct{}

func (yes) Do(ctx context.Context, _ string, _ pawl.Token, write func(context.Context) error) error {
	return write(ctx)
}

// hasty is a buggy guard that lets another writer in between its check and its write. The model can't
// detect that, because the two calls overlap and so are legal in either order.
type hasty struct{ fence.Memory }

func (g *hasty) Do(ctx context.Context, resource string, token pawl.Token, write func(context.Context) error) error {
	if err := g.Memory.Do(ctx, resource, token, func(context.Context) error { return nil }); err != nil {
		return err
	}
	return write(ctx)
}

// forgetful is a buggy guard whose marks expire, like a key with a TTL.
type forgetful struct {
	mu    sync.Mutex
	marks *fence.Memory // guarded by mu
	until time.Time     // guarded by mu
}

func (g *forgetful) Do(ctx context.Context, resource string, token pawl.Token, write func(context.Context) error) error {
	g.mu.Lock()
	if now := time.Now(); now.After(g.until) {
		g.marks, g.until = new(fence.Memory), now.Add(late)
	}
	marks := g.marks
	g.mu.Unlock()
	return marks.Do(ctx, resource, token, write)
}

// unrenewed are the options of a witness that considers its lease valid throughout the fault, even if
// the machine stalls.
var unrenewed = pawl.Options{TTL: 10 * time.Minute, RenewEvery: -1}

// untilTwoMeet waits until the challenger holds the witness's key. Meanwhile another waiter times out
// repeatedly, and so releases claims that hold nothing.
func untilTwoMeet(a *arena, _ *rand.Rand) {
	polltest.Until(a.t, "the challenger holds beside the witness", func() bool {
		ctx, cancel := context.WithTimeout(a.t.Context(), 50*ms)
		defer cancel()
		a.stations[1].client.Mutex("w").Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
		return len(a.rec.tokens("w")) > 1
	})
}

// untilSampled waits until sampleKeys has found a key that does not expire.
func untilSampled(a *arena, _ *rand.Rand) {
	polltest.Until(a.t, "a key without an end is seen", func() bool { return len(a.findings()) > 0 })
}

// The suite must detect deliberate bugs, or its passing would prove nothing. Each round waits until
// its bug has had an effect, so one round is enough.
func TestPlantedMistakesAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	type (
		b = driver.Backend
		c = goredis.UniversalClient
	)
	backend := func(wrap func(b, c) b) plant { return plant{wrap: wrap} }
	guard := func(g fence.Guard) plant { return plant{guard: g} }
	for _, m := range []struct {
		name, fault string
		finds       []string // the findings must contain all of these
		plant       plant
		strike      func(*arena, *rand.Rand) // if not nil, replaces the fault's strike
		witness     *pawl.Options
	}{
		{"release that doesn't check the token", "reset connections", []string{"no overlap", modelSays}, backend(func(b b, rdb c) b { return careless{b, rdb} }), untilTwoMeet, &unrenewed},
		{"renewal that re-creates", "FLUSHALL", []string{"its next renewal said nothing"}, backend(func(b b, rdb c) b { return necromancer{b, rdb} }), nil, nil},
		{"validity that outlasts the claim", "reset connections", []string{"no overlap", modelSays}, backend(func(b b, _ c) b { return optimist{b} }), untilTwoMeet, &unrenewed},
		{"a key that never ends", "SCRIPT FLUSH", []string{"these don't end in time"}, backend(func(b b, rdb c) b { return hoarder{b, rdb} }), untilSampled, nil},
		{"tokens that the server forgets", "FLUSHALL", []string{"token order", modelSays}, backend(newCounter), nil, nil},
		{"a guard that accepts all", "kill -9 and empty restart", []string{"fenced writes", modelSays, "it has refused no write"}, guard(yes{}), nil, nil},
		{"a guard that checks, and writes later", "SCRIPT FLUSH", []string{"fenced writes"}, plant{guard: new(hasty), open: true}, nil, nil},
		{"a guard whose mark ends by itself", "holder paused", []string{"fenced writes", modelSays}, guard(new(forgetful)), nil, nil},
		{"a fault that does nothing", "out of memory (noeviction)", []string{"it did not strike"}, guard(nil), func(*arena, *rand.Rand) {}, nil},
	} {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			for _, f := range faults {
				if f.name != m.fault {
					continue
				}
				if m.strike != nil {
					f.strike = m.strike
				}
				f.witness = m.witness
				found := strings.Join(round(t, f, false, 1, m.plant).wrong, "\n")
				if slices.ContainsFunc(m.finds, func(finds string) bool { return !strings.Contains(found, finds) }) {
					t.Errorf("found %q, want %q", found, m.finds)
				}
				return
			}
			t.Fatalf("no fault %q", m.fault)
		})
	}
}
