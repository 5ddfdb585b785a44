package pawl

import (
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/internal/attempts"
)

// awaitAttempt waits until w may make an attempt that lasts timeout. After an error w has given up.
func (w *waiter) awaitAttempt(timeout time.Duration) (*attempts.Turn, error) {
	c := w.lock.client
	if c.limit == nil {
		return nil, nil
	}
	r := attempts.Request{Key: w.claim.Key, Kind: attempts.First, Timeout: timeout, TTL: c.opts.TTL, Age: c.now().At - w.began}
	switch {
	case !w.waits:
		r.Kind, r.MaxWait = attempts.Try, timeout
	case w.placed:
		r.Kind = attempts.Placed
	case w.attempts > 0, w.ctx.Value(leaseKey{}) != nil:
		r.Kind = attempts.Begun
	}
	turn, err := c.limit.Wait(w.ctx, r)
	if err == nil {
		return turn, nil
	}
	switch why := w.stopped(); {
	case why != nil && (w.attempts > 0 || w.queue.taken()):
		return nil, w.giveUp(why)
	case why != nil:
		return nil, fmt.Errorf("%w: %w", why, err)
	case !errors.Is(err, attempts.ErrNoTurn):
		w.queue.hear(w, answer{trouble: err, since: c.now().At - c.opts.TTL})
	}
	if w.attempts > 0 {
		w.withdraw(nil, 0)
	}
	return nil, err
}
