package redis

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/inflight"
)

// A clock knows the server's clock from its answers, so that a request can say
// until when its sender waits. The zero value knows nothing yet.
type clock struct {
	home string // the server of a cluster, empty without one
	last atomic.Pointer[reading]

	evicts  atomic.Bool               // the server's maxmemory-policy lets it evict keys
	checked atomic.Pointer[time.Time] // when rights.lua last found the server and the user fit
	check   inflight.Call             // of rights.lua
}

// checkLife is how long the answer of rights.lua counts. Settings change while clients run.
const checkLife = time.Minute

// maxCheckWait is how long an acquire waits for the rights.lua of another one.
const maxCheckWait = 500 * time.Millisecond

func (c *clock) fit() bool {
	at := c.checked.Load()
	return at != nil && time.Since(*at) < checkLife
}

// Clocks are those of all servers that the backend has heard of: one, unless it
// is a cluster. The zero value is ready.
type clocks struct {
	one  clock
	many sync.Map // name of the server -> *clock
}

// clockOf returns the clock of the server that has k. Where that can't be told it
// is one that knows nothing.
func (b *backend) clockOf(ctx context.Context, k keys) *clock {
	if !b.sharded {
		return &b.clocks.one
	}
	home, err := b.node.Home(ctx, k.lock)
	if err != nil {
		return new(clock)
	}
	c, ok := b.clocks.many.Load(home)
	if !ok {
		c, _ = b.clocks.many.LoadOrStore(home, &clock{home: home})
	}
	return c.(*clock)
}

// A reading is the server's time in one answer. The clock stood there at some
// moment between the request and the answer.
type reading struct {
	answered time.Time // monotonic
	server   time.Time
	took     time.Duration // the exchange
}

// A reading is replaced by one that is more exact, or when it is old: clocks
// drift, and are set.
const readingLife = 10 * time.Second

// known reports whether the clock can tell a deadline.
func (c *clock) known() bool { return c.last.Load() != nil }

// learn takes note of the server's time in an answer, just received, to a
// request sent at sent. If it must be believed, the reading before has proved
// wrong.
func (c *clock) learn(sent, server time.Time, must bool) {
	now := time.Now()
	took, old := now.Sub(sent), c.last.Load()
	if must || old == nil || took <= old.took || now.Sub(old.answered) > readingLife {
		c.last.Store(&reading{answered: now, server: server, took: took}) // if two answers overtake each other, either is good enough
	}
}

// deadline returns the deadline of ctx on the server's clock, in microseconds,
// and 0 if there is none or the server's clock is not known yet. It is never
// late, and early by no more than the exchange of the reading took: a slow
// answer must not let a later request be granted after its time.
func (c *clock) deadline(ctx context.Context) int64 {
	d, ok := ctx.Deadline()
	r := c.last.Load()
	if !ok || r == nil {
		return 0
	}
	return r.server.Add(d.Sub(r.answered)).UnixMicro()
}

// learnClock returns the clock of the server that has keys. Before the first request with
// a deadline it asks for the time there: otherwise that request, delivered late, would be
// granted after its sender gave up. The same answer tells whether the user has all rights
// that a claim takes, so that no lock is granted that can't be renewed, and whether the
// server may evict keys.
func (b *backend) learnClock(ctx context.Context, keys keys) (*clock, error) {
	clock := b.clockOf(ctx, keys)
	end, ok := ctx.Deadline()
	if !ok || clock.fit() {
		return clock, nil
	}
	// rights.lua costs more than a lock, so the acquires of a burst share one call. They wait only
	// briefly, because its connection may be dead. They share no failure, which may concern one key.
	if clock.check.Begin() {
		defer clock.check.End()
	} else {
		clock.check.Wait(ctx, min(time.Until(end)/4, maxCheckWait))
	}
	if clock.fit() {
		return clock, nil
	}
	if err := driver.Late(ctx); err != nil {
		return nil, err
	}
	sent := time.Now()
	r, err := b.run(ctx, rightsScript, keys)
	if err != nil {
		return nil, failure.Refused(err) // to ask is to do nothing
	}
	now := time.UnixMicro(r.int())
	evicts := r.more() && r.values[0] == int64(1)
	if evicts {
		r.int()
	}
	if r.more() {
		return nil, lacks(r)
	}
	if r.err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrRefused, r.err)
	}
	if clock = b.clockOf(ctx, keys); clock.home == "" && b.sharded {
		return nil, fmt.Errorf("%w: the cluster is moving the key", driver.ErrRefused)
	}
	clock.learn(sent, now, false)
	clock.evicts.Store(evicts)
	clock.checked.Store(&sent)
	return clock, nil
}

// lacks is the error for a user who may not run the commands that r names.
func lacks(r *reply) error {
	var rights []string
	for r.more() {
		if right := "+" + r.string(); !slices.Contains(rights, right) {
			rights = append(rights, right)
		}
	}
	return fmt.Errorf("%w: %w: the user lacks permissions that locks need: run ACL SETUSER name %s (docs/stores/redis.md lists all permissions, and the keys that they must cover); if the user already has them, look for rename-command",
		driver.ErrRefused, fs.ErrPermission, strings.Join(rights, " "))
}
