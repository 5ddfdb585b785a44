package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/retry"
)

// A multiStep says which lock of a [Multi] a waiter acquires.
type multiStep struct {
	call         context.Context // the caller's context, without the leases that the Multi has acquired so far
	index, locks int
}

// awaitAttempt waits until the client's limit on concurrent attempts lets w send an attempt with
// the given timeout. If it returns an error, w has given up.
func (w *waiter) awaitAttempt(timeout time.Duration) (*attempts.Turn, error) {
	c := w.lock.client
	if c.limit == nil {
		return nil, nil
	}
	r := attempts.Request{Key: w.claim.Key, Kind: attempts.First, Timeout: timeout, TTL: c.opts.TTL, Age: c.now().At - w.began}
	call := w.ctx
	if m := w.multi; m != nil && w.attempts == 0 {
		// The remaining keys of a Multi have priority over the first keys of other calls. Otherwise
		// thousands of calls could each hold some of their locks, and all time out.
		if call, r.Front = m.call, m.index > 0; !r.Front {
			r.Following = m.locks - 1
		}
	}
	switch {
	case !w.waits:
		r.Kind, r.MaxWait = attempts.Try, timeout
	case w.placed:
		r.Kind = attempts.Placed
	case w.attempts > 0, call.Value(leaseKey{}) != nil:
		r.Kind = attempts.Begun
	}
	turn, err := c.limit.Wait(w.ctx, r)
	if err == nil {
		return turn, nil
	}
	switch why := w.stopped(); {
	case why != nil && (w.attempts > 0 || w.queue.taken()):
		return nil, w.giveUp(why)
	case errors.Is(why, ErrClosed):
		return nil, why
	case why != nil:
		return nil, fmt.Errorf("%w: %w", why, err)
	case !errors.Is(err, attempts.ErrNoTurn):
		w.queue.hear(w, answer{trouble: err, since: c.now().At - c.opts.TTL})
	}
	if w.attempts > 0 {
		w.withdraw(nil, 0)
	}
	if !w.waits && w.late > 0 { // this is the retry of a TryAcquire whose first request got no response
		err = retry.Unknown(err)
	}
	return nil, err
}
