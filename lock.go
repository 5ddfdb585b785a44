package pawl

import (
	"context"
	"iter"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Lock is the name of a key, and how much of it you want to hold. It has no state: any
// number of goroutines may acquire it, and each gets a [Lease] of its own.
type Lock struct {
	client           *Client
	key              string
	weight, capacity int
	every            time.Duration // the period of a Once; otherwise 0
	reentrant        bool          // it may be acquired again within itself
	alone            bool          // leases never share a claim, so each has the token that Inspect shows
	resumed          bool          // its claim comes from a handle
}

// Key returns the name of the lock.
func (l *Lock) Key() string { return l.key }

// exclusive reports whether l wants all of its key.
func (l *Lock) exclusive() bool { return l.weight == l.capacity }

// Acquire waits until l is granted or ctx is done, or for [Options].Wait. The context
// limits only the wait: the lease goes on until it is released or lost.
//
// If the wait ends first, Acquire returns the error of ctx, joined with the [*HeldError] or
// the error of the store that it was waiting for. If the store fails, Acquire tries
// again. After a whole TTL without an answer it returns the error of the store. It waits
// longer for a store that answers that it needs time, as Redis does in quarantine. A missing
// right ends the wait at once, unless the client has had it before. After any error nothing
// is held: the client withdraws in the background what the store may have kept.
//
// If ctx belongs to a lease of the same key, Acquire never waits, because it would wait
// for itself. If the lock is not granted at once, it returns [ErrDeadlock]. See
// [Lock.Reentrant].
//
// Goroutines of one client that want the same key exclusively are served in order of
// arrival. If the store supports it, they share one claim for up to [Options.Handover]
// leases.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	ctx, cancel := l.client.patience(ctx)
	defer cancel()
	return l.acquire(ctx, true, nil)
}

// patience returns ctx with an end after [Options].Wait, if there is one.
func (c *Client) patience(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.opts.Wait == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.opts.Wait)
}

// TryAcquire makes one attempt. If there is no room, it returns a [*HeldError], and
// leaves no trace in the store.
//
// In a burst it first waits for its turn ([Options].ConcurrentAttempts), for one TTL at most.
// It gives up sooner if the store answers no attempt for 5 seconds or a third of the TTL. In both
// cases it fails with [driver.ErrRefused], and not with [ErrHeld].
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, false, nil)
}

// Do acquires l, calls f and releases l. If l can't be acquired, f is not called. The
// context of f ends with ctx or with the lease, whichever is first, and [context.Cause]
// says which.
//
// If the release succeeds, Do returns the very error of f. Otherwise it returns the error of
// the release, joined with that of f if there is one. So Do can fail after f has succeeded.
// It reports a lock that was lost on the way, with the two exceptions of [Lease.Release].
func (l *Lock) Do(ctx context.Context, f func(ctx context.Context, lease *Lease) error) error {
	lease, err := l.Acquire(ctx)
	if err != nil {
		return err
	}
	return lease.do(ctx, f)
}

func (l *Lock) acquire(ctx context.Context, wait bool, multi *multiStep) (*Lease, error) {
	c := l.client
	if c.bad != nil {
		return nil, c.fail("acquire", l.key, c.bad)
	}
	if l.reentrant {
		if lease, err := l.reenter(ctx); lease != nil || err != nil {
			return lease, c.fail("acquire", l.key, err)
		}
	}
	inside, stuck := l.within(ctx)
	w := &waiter{ctx: ctx, lock: l, claim: l.claim(wait), waits: wait, inside: inside, multi: multi}
	return w.obtain("acquire", func() (*Lease, error) {
		switch {
		case c.closed.Err() != nil:
			return nil, ErrClosed
		case wait && stuck:
			return nil, ErrDeadlock
		}
		if lease, err := w.awaitTurn(); lease != nil || err != nil {
			return lease, err
		}
		defer w.queue.resign(w)
		return w.run()
	})
}

// within reports whether ctx belongs to a live lease of l's key, and whether code under ctx
// would be stuck if it waited for l: it would wait for itself. That is so if one of the two
// wants all of the key, and l is not re-entrant there.
func (l *Lock) within(ctx context.Context) (inside, stuck bool) {
	for at := range l.around(ctx) {
		if at.Valid() {
			held := at.exclusive()
			inside, stuck = true, stuck || (l.exclusive() || held) && !(l.reentrant && held)
		}
	}
	return inside, stuck
}

// around yields the leases of l's key that ctx belongs to, the innermost first.
func (l *Lock) around(ctx context.Context) iter.Seq[*Lease] {
	return func(yield func(*Lease) bool) {
		for {
			c, ok := ctx.Value(leaseKey{}).(carrier)
			if !ok || c.lease.lock.client.shared == l.client.shared && c.lease.lock.key == l.key && !yield(c.lease) {
				return
			}
			ctx = c.Context
		}
	}
}

// claim returns a claim on l, without an ID. A Once takes no place in the store's queue:
// if its machine crashed there, its place would last as long as its claim, a whole
// period.
func (l *Lock) claim(wait bool) driver.Claim {
	return driver.Claim{
		Key:      l.key,
		Label:    l.client.opts.Label,
		Weight:   l.weight,
		Capacity: l.capacity,
		TTL:      l.ttl(0),
		Queue:    wait && l.every == 0,
		Block:    1,
		Persist:  l.every > 0,
		Local:    l.every > 0,
	}
}

// minHold returns how long the key of l stays taken after a grant, even if it is
// released.
func (l *Lock) minHold() time.Duration { return max(l.client.opts.MinHold, l.every) }

// ttl returns the TTL of a claim on l, passed after its grant. It is never shorter than
// the rest of the period.
func (l *Lock) ttl(passed time.Duration) time.Duration {
	o := &l.client.opts
	return max(o.TTL, l.every-passed) + o.Grace
}

// reliable returns for how long the holder can count on a claim on l. It has asked for one TTL,
// and the store has granted another.
//
// In the period of a Once each renewal asks for less than the one before. So the next renewal
// takes back what the store has added, for example by rounding. After a Resume we can only
// estimate the end of the period, and a late renewal of the last holder may set an earlier one.
// That renewal may also lack our Grace. No renewal asks for less than the TTL of the options.
func (l *Lock) reliable(asked, granted time.Duration) time.Duration {
	o := &l.client.opts
	switch {
	case l.resumed && asked > o.TTL:
		return min(granted, o.TTL+o.Grace)
	case asked > o.TTL+o.Grace:
		return min(granted, asked)
	}
	return granted
}
