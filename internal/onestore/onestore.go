// Package onestore finds out whether the hosts of a client are two unrelated stores. Each of
// those would grant the same lock.
package onestore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	grace       = 250 * time.Millisecond // for the other hosts once one has answered, plus the time that it took
	longestWait = 3 * time.Second        // of an acquire, from the start of a round
	roundTime   = 10 * time.Second       // after that, a host counts as silent
	pause       = 5 * time.Second        // between two rounds
	shortPause  = 100 * time.Millisecond // the same if no host has answered
)

// MarkTTL is how long a store should keep what Same has written. It outlasts a round.
const MarkTTL = 3 * roundTime

// ErrGrantsNothing is the error of Reach for a host that answers, and on which no client gets a lock.
// It ends a refusal that the host has caused.
var ErrGrantsNothing = errors.New("pawl grants nothing on this server")

// Hosts says how to ask the hosts of a store. H is a connection to one of them.
type Hosts[H any] struct {
	Names  []string
	Kind   string // of the store: "cluster", say
	Lookup Lookup

	// Reach connects to a host, and fails unless that serves. The connection ends with ctx.
	Reach func(ctx context.Context, host Host) (H, error)

	// Same reports whether a and b are of one store. It may say no only if a majority behind
	// b does not know what a majority behind a has. After an error the answer is unknown.
	Same func(ctx context.Context, a, b H) (bool, error)
}

// A Check compares hosts in rounds, until it knows that all are of one store. Only Pass starts a
// round. A nil Check lets everything pass.
type Check struct {
	run     func(*round)
	stop    context.CancelFunc
	lookup  Lookup
	settled atomic.Bool // all hosts are of one store

	mu      sync.Mutex // guards the rest
	known   groups
	current *round    // nil between rounds
	next    time.Time // no round starts before
}

// A round asks each host once.
type round struct {
	enough context.Context // ends when acquires need not wait any more
	letGo  context.CancelFunc
}

// New returns the check of h, or nil if there can be only one host.
func New[H any](h Hosts[H]) *Check {
	if len(h.Names) < 2 && !slices.ContainsFunc(h.Names, h.Lookup.Applies) {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Check{stop: stop, lookup: h.Lookup, known: newGroups(h.Names, h.Kind)}
	silent := make(map[Host]bool) // one round at a time uses it
	c.run = func(r *round) { c.finish(r, h.ask(ctx, c, r, silent)) }
	return c
}

// Pass returns an error if two hosts are known to be of two stores. Call it before a claim is sent,
// and after the client has reached the store. It waits for the hosts that answer, but leaves the
// caller half of its time.
func (c *Check) Pass(ctx context.Context) error {
	if c == nil || c.settled.Load() {
		return nil
	}
	if r := c.round(); r != nil {
		if end, ok := ctx.Deadline(); ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
			defer cancel()
		}
		select {
		case <-r.enough.Done():
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known.refusal()
}

// Needed reports whether Pass may have hosts to compare. It connects to none.
func (c *Check) Needed(ctx context.Context) bool {
	if c == nil || c.settled.Load() {
		return false
	}
	if names := c.names(); len(names) == 1 {
		if hosts, ok := c.lookup.Refresh(ctx, names[0]); ok && len(hosts) == 1 {
			c.settled.Store(true)
		}
	}
	return !c.settled.Load()
}

// Close ends the connections of c.
func (c *Check) Close() {
	if c != nil {
		c.stop()
	}
}

// round returns the round that is under way or due, or nil.
func (c *Check) round() *round {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil && !time.Now().Before(c.next) {
		c.current = new(round)
		c.current.enough, c.current.letGo = context.WithTimeout(context.Background(), longestWait)
		go c.run(c.current)
	}
	return c.current
}

func (c *Check) finish(r *round, rest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current, c.next = nil, time.Now().Add(rest)
	r.letGo()
}

// An answer is the result of Reach.
type answer[H any] struct {
	host Host
	conn H
	err  error
}

// A listing is the result of Refresh.
type listing struct {
	hosts []Host
	ok    bool
}

// ask looks the names up, each at its own pace, and returns the pause before the next round.
// It compares each host with the first that answers.
// If that fails, it tries once more: with a host that has failed too, because the first may be at fault.
// No acquire waits for a host that was silent in the round before.
func (h Hosts[H]) ask(ctx context.Context, c *Check, r *round, silent map[Host]bool) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, roundTime)
	defer cancel()
	began, names := time.Now(), c.names()
	listings, answers := make(chan listing), make(chan answer[H])
	wasSilent, awaited := maps.Clone(silent), make(map[Host]bool)
	clear(silent)
	await := func(hosts []Host) {
		for _, host := range hosts {
			if !wasSilent[host] {
				awaited[host] = true
			}
		}
	}
	for _, had := range names {
		await(had)
		go func() {
			hosts, ok := h.Lookup.Refresh(ctx, had)
			listings <- listing{hosts, ok}
		}()
	}
	if len(awaited) == 0 { // the only name could not be looked up last time
		r.letGo()
	}
	var (
		first     *answer[H]
		graceOver <-chan time.Time
		failed    atomic.Pointer[answer[H]]
		compared  = make(chan struct{})
	)
	for reaching, comparing := len(h.Names), 0; reaching+comparing > 0; {
		if first != nil && comparing == 0 && len(awaited) == 0 {
			r.letGo()
		}
		select {
		case <-graceOver:
			clear(awaited)
			await = func([]Host) {}
		case l := <-listings:
			if l.ok {
				c.note(func() { c.known.list(l.hosts) })
			}
			if len(names) == 1 && len(l.hosts) == 1 {
				silent[l.hosts[0]] = !l.ok
				return pause
			}
			maps.DeleteFunc(awaited, func(host Host, _ bool) bool { return host.Index == l.hosts[0].Index })
			await(l.hosts)
			reaching += len(l.hosts) - 1
			for _, host := range l.hosts {
				go func() {
					conn, err := h.Reach(ctx, host)
					answers <- answer[H]{host, conn, err}
				}()
			}
		case <-compared:
			comparing--
		case a := <-answers:
			reaching--
			delete(awaited, a.host)
			silent[a.host] = a.err != nil && first != nil && time.Since(began) > grace
			switch {
			case errors.Is(a.err, ErrGrantsNothing):
				c.note(func() { c.known.forget(a.host) })
			case a.err != nil:
			case first == nil:
				first, graceOver = &a, time.After(grace+time.Since(began))
			case !c.together(first.host, a.host):
				comparing++
				go func() {
					if h.compare(ctx, c, *first, a) != nil {
						_ = h.compare(ctx, c, *cmp.Or(failed.Swap(&a), first), a)
					}
					compared <- struct{}{}
				}()
			}
		}
	}
	if first == nil {
		return shortPause
	}
	return pause
}

// compare believes a no only the second time, because a request of the first may have arrived twice.
func (h Hosts[H]) compare(ctx context.Context, c *Check, a, b answer[H]) error {
	same, err := h.Same(ctx, a.conn, b.conn)
	if err == nil && !same {
		same, err = h.Same(ctx, b.conn, a.conn)
	}
	switch {
	case err != nil:
	case same:
		c.note(func() { c.known.unite(a.host, b.host) })
	default:
		c.note(func() { c.known.part(a.host, b.host) })
	}
	return err
}

// note makes a change to what is known.
func (c *Check) note(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.settled.Store(c.known.one())
}

func (c *Check) together(a, b Host) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known.group[a] == c.known.group[b]
}

// names returns the hosts of each name.
func (c *Check) names() [][]Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.known.names)
}
