package world

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// A Lease is one that a client has, or had, with its place in the history.
type Lease struct {
	client  *Client
	lease   *pawl.Lease
	record  int           // in the history
	invoked time.Duration // when it was asked for
}

// Acquire waits for the key, for no longer than patience. It returns nil if the
// client did not get it.
func (c *Client) Acquire(patience time.Duration) *Lease {
	w := c.world
	c.step(w.luck(c.name, "wants"))
	invoked := w.now()
	w.tell(c.name, wanting)
	ctx, cancel := context.WithTimeout(context.WithValue(c.context(), callKey{}, invoked), patience)
	defer cancel()
	lock, capacity := c.pawl.Mutex(Key), 1
	if w.cfg.Readers && w.luck(c.name, "reads").chance(0.6) {
		lock, capacity = c.pawl.ReadLock(Key), driver.Unlimited
	}
	lease, err := lock.Acquire(ctx)
	c.awake(w.luck(c.name, "acquired"))
	if err != nil {
		w.tell(c.name, "does not get it: %s", reason(err))
		return nil
	}
	h := &Lease{client: c, lease: lease, invoked: invoked}
	claim := driver.Claim{Key: Key, ID: w.short(lease.ID()), Weight: 1, Capacity: capacity}
	claim.Grant = driver.Grant{Token: lease.Token().Number, Block: 1, TTL: TTL}
	h.record = w.history.Granted(claim, w.at(invoked), time.Now())
	w.mu.Lock()
	w.leases = append(w.leases, h)
	w.mu.Unlock()
	if claim.Exclusive() {
		w.tell(c.name, holding+" with %s", w.token(lease.Token().Number))
	} else {
		w.tell(c.name, holding+" with others, with %s", w.token(lease.Token().Number))
	}
	if claim.Exclusive() && lease.Valid() {
		w.checkSequence(lease.Token().Number)
	}
	context.AfterFunc(lease.Context(context.Background()), h.ended)
	return h
}

// ended notes until when the client relied on the lease: as long as its clock says
// that it may, also if a stopped process was told late.
func (h *Lease) ended() {
	c, w := h.client, h.client.world
	now, end := w.now(), c.clock.truth(h.lease.Deadline())
	w.history.Renewed(h.record, w.at(min(now, end)), 0)
	cause := context.Cause(h.lease.Context(context.Background()))
	if !errors.Is(cause, pawl.ErrReleased) {
		w.tell(c.name, "is told that %s is over: %s", w.token(h.lease.Token().Number), reason(cause))
	}
	if h.lease.Valid() {
		w.violate(P6, "%s has ended with %s, and is valid", w.short(h.lease.ID()), w.token(h.lease.Token().Number))
	}
	if late := now - end; late > punctual && c.clock.stopped() < h.invoked {
		w.violate(P6, "%s was told %v late that %s is over", c.name, late, w.token(h.lease.Token().Number))
	}
}

// punctual is how late a timer may be by a clock that is fast.
const punctual = TTL / 100

// renewed is told each renewal, and what was left of the lease when it came.
func (c *Client) renewed(l *pawl.Lease, _, left time.Duration) {
	c.world.tell(c.name, "renewed %s", c.world.token(l.Token().Number))
	if left <= 0 {
		c.world.violate(P6, "%s was over, and has been renewed", c.world.token(l.Token().Number))
	}
}

// Valid reports whether the client believes that it holds the key.
func (h *Lease) Valid() bool { return h.lease.Valid() }

// Write sends a write to the resource that the key protects, whatever the client
// believes: nobody can look and write at the same time.
func (h *Lease) Write() {
	w := h.client.world
	l := w.luck(h.client.name, "write", w.token(h.lease.Token().Number))
	h.client.step(l)
	time.AfterFunc(h.client.delay(l), func() {
		word := "REFUSED"
		if w.resource.Write(Key, h.lease.Token().Number) {
			word = "accepted"
		}
		w.tell("R", "write of %s with %s: %s", h.client.name, w.token(h.lease.Token().Number), word)
	})
}

// Release gives the key back.
func (h *Lease) Release() {
	w := h.client.world
	h.client.step(w.luck(h.client.name, "release", w.token(h.lease.Token().Number)))
	w.tell(h.client.name, leaving+" of %s", w.token(h.lease.Token().Number))
	if err := h.lease.Release(h.client.context()); err != nil {
		w.tell(h.client.name, "had not held it to the end: %s", reason(err))
	}
}

// work is what a goroutine of a client does all the time: it wants the key, uses
// it for a while, and lets it go.
func (c *Client) work(number int) {
	w := c.world
	me := string(rune('a' + number))
	for {
		l := w.luck(c.name, me)
		time.Sleep(l.apart() + l.upTo(200*time.Millisecond))
		c.awake(l)
		if w.now() > w.cfg.For {
			return
		}
		patience := l.upTo(3 * time.Second)
		if w.cfg.Overload {
			patience = TTL/2 + patience/30
		}
		if h := c.Acquire(patience); h != nil {
			c.use(h, l)
		}
	}
}

// use works under a lease. One client in ten does not look whether it still has
// it: that is what the resource has a guard for.
func (c *Client) use(h *Lease, l luck) {
	most := []time.Duration{TTL / 30, TTL / 30, TTL, 3 * TTL, 5 * TTL}
	if c.world.cfg.Overload {
		most = []time.Duration{TTL / 30, TTL / 5, TTL / 2}
	}
	end := c.world.now() + l.upTo(most[l.IntN(len(most))])
	careless := l.chance(0.1)
	for {
		if careless || h.Valid() {
			h.Write()
		}
		left := end - c.world.now()
		if left <= 0 || !careless && !h.Valid() {
			break
		}
		time.Sleep(min(left, l.upTo(300*time.Millisecond)) + l.apart())
		c.awake(l)
	}
	h.Release()
	c.awake(l)
}
