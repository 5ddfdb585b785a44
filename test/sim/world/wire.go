package world

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A wire is the simulated connection from a client to a server. It is a backend whose requests and
// responses may be lost, delayed or duplicated. A request returns when its response arrives or its
// deadline passes. Cancelling its context does not make it return earlier.
type wire struct {
	client *Client
	server *Server
	name   string
	cut    atomic.Bool  // drops all messages
	deaf   atomic.Bool  // drops all responses
	detour atomic.Int64 // how much longer a request takes, as a duration

	mu    sync.Mutex
	ahead time.Duration // the offset of the server's clock, from the last response; guarded by mu
	heard bool          // guarded by mu
}

// The names of the operations in the trace.
const (
	acquisition = "acquire"
	renewal     = "renew"
	release     = "release"
	rejoin      = "rejoin"
)

var errNoAnswer = errors.New("no answer came in time")

// Acquire implements driver.Backend.
func (x *wire) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c = x.disguise(c)
	notAfter := x.deadline(ctx)
	ttl := c.TTL
	c.TTL = x.client.world.cfg.Mutant.keep(ttl)
	a := x.exchange(ctx, acquisition, c.ID, func(s store, now time.Time) (a answer) {
		a.grant, a.err = s.acquire(c, notAfter, now)
		a.grant.TTL = ttl
		return a
	})
	return a.grant, a.err
}

// Renew implements driver.Backend.
func (x *wire) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c = x.disguise(c)
	floor, ttl := c.Floor, c.TTL
	if x.client.world.cfg.Mutant.NoWriteBack {
		c.Floor = 0
	}
	c.TTL = x.client.world.cfg.Mutant.keep(ttl)
	a := x.exchange(ctx, renewal, c.ID, func(s store, now time.Time) (a answer) {
		if a.grant, a.err = s.renew(c, now); a.err == nil {
			x.server.raised(c.ID, floor)
		}
		a.grant.TTL = ttl
		return a
	})
	if a.err != nil && x.confirmsWrongly(ctx, c) {
		return c.Grant, nil
	}
	return a.grant, a.err
}

// Rejoin lets a node of a quorum take back a hold.
func (x *wire) Rejoin(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c = x.disguise(c)
	deadline, _ := ctx.Deadline()
	notAfter := deadline.Add(time.Until(x.server.time())) // the latest that a real client may name
	a := x.exchange(ctx, rejoin, c.ID, func(s store, now time.Time) (a answer) {
		a.grant, a.err = s.(*node).rejoin(c, notAfter, now)
		return a
	})
	return a.grant, a.err
}

// Release implements driver.Backend.
func (x *wire) Release(ctx context.Context, c driver.Claim) error {
	x.client.world.checkFreed(c.ID, x.server.name)
	c = x.disguise(c)
	return x.exchange(ctx, release, c.ID, func(s store, now time.Time) answer { return answer{err: s.release(c, now)} }).err
}

// Inspect implements driver.Backend.
func (x *wire) Inspect(ctx context.Context, key string, _ driver.Query) (driver.State, error) {
	a := x.exchange(ctx, "inspect", key, func(s store, now time.Time) answer {
		return answer{state: driver.State{Holders: s.holders(now)}}
	})
	return a.state, a.err
}

// Wait implements driver.Backend. The notification that the key is available may be delayed or lost,
// like any other message.
func (x *wire) Wait(ctx context.Context, c driver.Claim, _ *driver.HeldError) error {
	s := x.server
	for {
		s.mu.Lock()
		now := s.clock()
		ready, changed, left := s.store.ready(c, now), s.changed, TTL
		for _, h := range s.store.holders(now) {
			left = min(left, h.Left)
		}
		s.mu.Unlock()
		if ready {
			l := x.client.world.luck(x.name, "news", x.client.world.short(c.ID))
			if l.chance(x.client.world.faults().Loss) || x.cut.Load() {
				<-ctx.Done()
				return context.Cause(ctx)
			}
			time.Sleep(x.client.delay(l))
			return nil
		}
		timer := time.NewTimer(max(left, time.Millisecond))
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return context.Cause(ctx)
		}
		timer.Stop()
	}
}

// Revoke implements driver.Backend. The simulation never forces a release.
func (x *wire) Revoke(context.Context, string, string, driver.Notice) error {
	return driver.ErrUnsupported
}

// List implements driver.Backend. The simulation never lists locks.
func (x *wire) List(context.Context, string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) { yield(driver.Holder{}, driver.ErrUnsupported) }
}

// Traits implements driver.Backend.
func (x *wire) Traits() driver.Traits {
	single := len(x.client.world.servers) == 1
	return driver.Traits{Name: x.server.name, Fencing: true, Fair: single, Counting: single, Blocks: single, MinTTL: time.Millisecond, MaxTTL: TTL}
}

// Close implements driver.Backend.
func (x *wire) Close() error { return nil }

// deadline converts the deadline of ctx to the server's clock, using the last known offset.
func (x *wire) deadline(ctx context.Context) time.Time {
	d, ok := ctx.Deadline()
	if !ok {
		d = time.Now().Add(TTL)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.heard { // a real client would first request the server's time
		x.ahead, x.heard = time.Until(x.server.time()), true
	}
	return d.Add(x.ahead)
}

// A message is a request in flight, or its response.
type message struct {
	wire        *wire
	op, id      string
	do          func(store, time.Time) answer
	there, back time.Duration // the latency of the request and of the response
	lost, mute  bool          // whether the request or the response is dropped
	move        time.Duration // if set, Client.move pauses the client for this long when the response arrives
	answers     chan answer
}

// exchange sends a request and waits for the response.
func (x *wire) exchange(ctx context.Context, op, id string, do func(store, time.Time) answer) answer {
	w := x.client.world
	name := w.short(id)
	l := w.luck(x.name, op, name)
	w.sent.Add(1)
	x.client.awake(l)
	sent := w.now()
	f := w.faults()
	m := message{
		wire: x, op: op, id: id, do: do, answers: make(chan answer, 1),
		there: x.client.delay(l) + time.Duration(x.detour.Load()), back: x.client.delay(l), lost: l.chance(f.Loss), mute: l.chance(f.Loss),
	}
	if f.Moves && l.chance(0.05/float64(len(w.servers))) {
		m.move = l.upTo(TTL / 2)
	}
	w.tell(x.client.name, "→ %s %s %s", x.server.name, op, name)
	if x.cut.Load() {
		m.lost = true
	}
	if !m.lost {
		time.AfterFunc(m.there, m.arrive)
	}
	if l.chance(f.Twice) {
		again := m
		again.there = x.client.delay(l)
		time.AfterFunc(again.there, again.arrive)
	}
	left := TTL
	if d, ok := ctx.Deadline(); ok {
		left = max(0, time.Until(d))
	}
	timer := time.NewTimer(left + l.apart())
	defer timer.Stop()
	a := answer{err: errNoAnswer}
	select {
	case a = <-m.answers:
		x.mu.Lock()
		x.ahead, x.heard = a.now.Sub(w.at(sent)), true
		x.mu.Unlock()
	case <-timer.C:
	}
	x.client.awake(l)
	return a
}

// arrive executes the request on the server, and sends the response.
func (m message) arrive() {
	s, w := m.wire.server, m.wire.client.world
	s.mu.Lock()
	defer s.mu.Unlock()
	switch wait := s.frozen - w.now(); {
	case s.down || m.wire.cut.Load():
		return
	case wait > 0:
		time.AfterFunc(wait+w.luck(m.wire.name, m.op, w.short(m.id)).apart(), m.arrive)
		return
	}
	a := s.carryOut(m.op, m.id, m.do)
	w.tell(s.name, "%s %s: %s", m.op, w.short(m.id), w.said(a))
	if !m.mute && !m.wire.deaf.Load() {
		time.AfterFunc(m.back, func() {
			if m.wire.cut.Load() {
				return
			}
			if m.move > 0 {
				m.wire.client.move(m.move)
			}
			select {
			case m.answers <- a:
			default: // the response to a duplicate has already arrived
			}
		})
	}
}

// delay returns the latency of one message.
func (c *Client) delay(l luck) time.Duration {
	f := c.world.faults()
	switch {
	case c.world.cfg.Steady > 0:
		return c.world.cfg.Steady + l.apart()
	case f.Far && c.number == 0:
		return 100*time.Microsecond + l.upTo(TTL/4)
	case l.chance(f.Slow):
		return l.upTo(f.MaxDelay)
	}
	return 100*time.Microsecond + l.upTo(5*time.Millisecond)
}

// disguise gives all attempts of a client the same ID, for the NoncePerClient mutant.
func (x *wire) disguise(c driver.Claim) driver.Claim {
	if x.client.world.cfg.Mutant.NoncePerClient {
		c.ID = x.client.name
	}
	return c
}
