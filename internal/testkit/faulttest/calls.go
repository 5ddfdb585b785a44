package faulttest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// calls are the calls that the clients of one play make to their backends.
type calls struct {
	mu        sync.Mutex
	underway  int                   // not counting Wait
	traffic   int                   // rises when a call begins or ends
	waits     []*context.CancelFunc // end the calls of Wait, the oldest first
	abandoned []driver.Claim        // those that the subject has released, or tried in vain
	doubtful  bool                  // a call has ended with an unknown outcome
	ended     bool                  // the play is over
	told      map[string]bool       // the IDs of the claims that were told to wait
	newest    string                // the last of them
	unplaced  string                // the ID of a claim that waits without a place in the queue
	waiting   chan struct{}         // has a value if a call of Acquire has begun to wait for the play's key
}

// placeless reports whether a store with a queue has told a claim to wait without giving it a place.
// SQLite does that while its file is busy. Those who come before the next attempt get ahead.
func placeless(t driver.Traits, held *driver.HeldError) bool { return t.Fair && held.Place == 0 }

// beginsToWait signals that the newest claim waits. If it has no place, toldToWait does so later.
func (c *calls) beginsToWait(placed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if placed {
		c.signalWaiting()
	} else {
		c.unplaced = c.newest
	}
}

// toldToWait notes each answer that tells the claim id to wait.
func (c *calls) toldToWait(id string, placed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.told[id] {
		c.told[id], c.newest = true, id
	}
	if placed && id == c.unplaced {
		c.unplaced = ""
		c.signalWaiting()
	}
}

func (c *calls) signalWaiting() {
	select {
	case c.waiting <- struct{}{}:
	default:
	}
}

// wakeOldest ends the call of Wait that began first. A client does that after a third of the TTL,
// in case the store has not called it. The suite does not wait so long.
func (c *calls) wakeOldest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waits) > 0 {
		(*c.waits[0])()
		c.waits = c.waits[1:]
	}
}

// count runs one call. After the play it refuses, so that the client stops its withdrawals.
func (c *calls) count(call func() error) error {
	c.mu.Lock()
	if c.ended {
		c.mu.Unlock()
		return driver.ErrClosed
	}
	c.underway++
	c.traffic++
	c.mu.Unlock()
	err := call()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.underway--
	c.traffic++
	c.doubtful = c.doubtful || !decided(err) && !errors.Is(err, driver.ErrRefused)
	return err
}

// abandon notes that the subject has no use for c any more, unless the store is to keep c.
func (c *calls) abandon(claim driver.Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if claim.Keep == 0 {
		claim.Grant = driver.Grant{}
		c.abandoned = append(c.abandoned, claim)
	}
}

// decided reports whether err is an answer of the store, and no failure.
func decided(err error) bool {
	return err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost)
}

// A countedBackend is a backend whose calls a play can see.
type countedBackend struct {
	driver.Backend
	play     *play
	calls    *calls
	injector *Injector // nil unless this is the subject
}

// ask makes a call that may tell a grant.
func (b countedBackend) ask(ctx context.Context, c driver.Claim, call func(context.Context, driver.Claim) (driver.Grant, error)) (g driver.Grant, err error) {
	// Where the claim travels, the rivals are on other machines too.
	c.Persist = c.Persist || b.injector == nil && b.play.setting.travels()
	err = b.calls.count(func() error {
		sent := time.Now()
		b.play.told.limit(c.ID, c.TTL, c.Units())
		if g, err = call(ctx, c); err == nil {
			b.play.told.tell(c, g, sent)
			b.check()
		}
		return err
	})
	return g, err
}

// check judges the store after a call. The injector sees neither the requests of a rival, nor what a
// call has told. On a real store that costs a read, so there the next request or step has to do.
func (b countedBackend) check() {
	if b.play.virtual && b.play.injector.check != nil {
		b.play.checkGrants("a call")
	}
}

// Acquire implements driver.Backend.
func (b countedBackend) Acquire(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	g, err = b.ask(ctx, c, b.Backend.Acquire)
	if errors.Is(err, driver.ErrHeld) && !c.Queue && b.injector != nil {
		b.calls.abandon(c)
	}
	held, isHeld := errors.AsType[*driver.HeldError](err)
	if isHeld && c.Queue && c.Key == b.play.key {
		b.calls.toldToWait(c.ID, !placeless(b.Traits(), held))
	}
	return g, err
}

// Renew implements driver.Backend.
func (b countedBackend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.ask(ctx, c, b.Backend.Renew)
}

// Release implements driver.Backend.
func (b countedBackend) Release(ctx context.Context, c driver.Claim) error {
	return b.calls.count(func() error {
		defer b.check()
		b.play.told.release(c.ID, c.Keep)
		err := b.Backend.Release(ctx, c)
		if decided(err) && b.injector != nil {
			b.injector.deliverWithheld(afterRelease)
			b.calls.abandon(c)
		}
		return err
	})
}

// Revoke implements driver.Backend.
func (b countedBackend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	if n.Force {
		b.play.told.release(id, 0)
	}
	return b.calls.count(func() error {
		defer b.check()
		return b.Backend.Revoke(ctx, key, id, n)
	})
}

// Wait implements driver.Backend.
func (b countedBackend) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	inner, wake := context.WithCancel(ctx)
	defer wake()
	b.calls.mu.Lock()
	b.calls.waits = append(b.calls.waits, &wake)
	b.calls.traffic++
	b.calls.mu.Unlock()
	err := b.Backend.Wait(inner, c, h)
	b.calls.mu.Lock()
	defer b.calls.mu.Unlock()
	b.calls.waits = slices.DeleteFunc(b.calls.waits, func(f *context.CancelFunc) bool { return f == &wake })
	if inner.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}
