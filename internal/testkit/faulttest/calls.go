package faulttest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// calls tracks the calls that the clients of one play make to their backends.
type calls struct {
	mu        sync.Mutex
	underway  int                   // the calls in flight, not counting Wait
	traffic   int                   // incremented when a call begins or ends
	waits     []*context.CancelFunc // cancel the pending Wait calls, oldest first
	abandoned []driver.Claim        // claims that the subject has released, or failed to acquire
	doubtful  bool                  // a call has ended with an unknown outcome
	ended     bool                  // the play is over
	told      map[string]bool       // the IDs of the claims that were told to wait
	newest    string                // the latest ID in told
	unplaced  string                // the ID of a claim that waits without a place in the queue
	waiting   chan struct{}         // has a value if a call of Acquire has begun to wait for the play's key
}

// placeless reports whether a store with a queue told a claim to wait without giving it a place.
// SQLite does that while its file is busy. Claims that arrive before the next attempt then overtake
// it.
func placeless(t driver.Traits, held *driver.HeldError) bool { return t.Fair && held.Place == 0 }

// beginsToWait signals that the newest claim is waiting. If that claim has no place in the queue yet,
// toldToWait sends the signal when it gets one.
func (c *calls) beginsToWait(placed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if placed {
		c.signalWaiting()
	} else {
		c.unplaced = c.newest
	}
}

// toldToWait records a response that tells the claim id to wait.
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

// wakeOldest cancels the oldest pending Wait call. A client does that itself after a third of the TTL,
// in case a wake-up was lost, but the suite does not wait that long.
func (c *calls) wakeOldest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waits) > 0 {
		(*c.waits[0])()
		c.waits = c.waits[1:]
	}
}

// count runs call, and counts it as in flight meanwhile. After the play it returns ErrClosed instead,
// so that the client stops retrying its withdrawals.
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

// abandon records that the subject no longer wants claim, unless claim.Keep asks the store to keep it.
func (c *calls) abandon(claim driver.Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if claim.Keep == 0 {
		claim.Grant = driver.Grant{}
		c.abandoned = append(c.abandoned, claim)
	}
}

// decided reports whether err is a definite response from the store: success, ErrHeld or ErrLost.
func decided(err error) bool {
	return err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost)
}

// A countedBackend records its calls in the play.
type countedBackend struct {
	driver.Backend
	play     *play
	calls    *calls
	injector *Injector // nil unless this is the subject
}

// ask makes a call that may return a grant, and records that grant.
func (b countedBackend) ask(ctx context.Context, c driver.Claim, call func(context.Context, driver.Claim) (driver.Grant, error)) (g driver.Grant, err error) {
	// If the subject's claim travels, the rivals' claims are marked as persistent, as if they came from
	// other machines too.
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

// check verifies the recorded grants against the store after a call. It is needed because the injector
// sees neither a rival's requests nor the grant that a call returns. On a real store that would cost a
// read, so there the check waits for the next request or step.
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
