package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

// attemptTimeout is the timeout of an attempt, unless a third of the TTL is shorter.
const attemptTimeout = 5 * time.Second

// An attemptResult is the outcome of one acquire request.
type attemptResult struct {
	grant       driver.Grant
	err         error         // the store's error, or a timeout
	sent        term.Instant  // read before the request was sent; a lease counts from here
	priorOutage time.Duration // how long the store had been failing while this attempt waited to be sent: see awaitAdmission
}

// attempt sends one acquire request for w's claim. If it returns an error, w has given up without a
// response, and must make no further attempt.
func (w *waiter) attempt() (attemptResult, error) {
	c := w.lock.client
	if err := w.stopped(); err != nil {
		return attemptResult{}, w.giveUp(err)
	}
	timeout := min(c.opts.TTL/3, attemptTimeout)
	admission, err := w.awaitAdmission(timeout)
	if err != nil {
		return attemptResult{}, err
	}
	if w.standIn != nil {
		timeout = min(timeout, w.standIn.timeout())
	}
	queued, outage := admission.Waited()
	// The waiter gives up once an outage has lasted too long, counted from w.answer.since. Time spent
	// waiting for the client's concurrency limit is no outage if the store was responding to other
	// attempts, so move that start forward by as much.
	w.answer.since += queued - outage
	ctx, claim := w.ctx, w.claim
	if w.leaving.due {
		ctx, claim.Queue = withoutDeadline{ctx}, false
	}
	claim.Block = w.queue.blockSize(w)
	w.attempts++
	sent := c.now()
	r, pending := workers.AskUntil(ctx, c.closed.Done(), c.workers, timeout, func(ctx context.Context) (driver.Grant, error) {
		return admission.Acquire(ctx, c.backend, claim)
	})
	if err := w.stopped(); pending != nil && err != nil {
		w.withdrawInFlight(pending, c.at(r.Deadline))
		return attemptResult{}, w.withWaitReason(err)
	}
	if unknown(r.Err) {
		w.mayArriveUntil = max(w.mayArriveUntil, c.at(r.Deadline))
	}
	w.mayBeStored = w.mayBeStored || !errors.Is(r.Err, driver.ErrRefused)
	return attemptResult{r.Value, r.Err, sent, outage}, nil
}

// hasUnansweredAttempt reports whether one of w's attempts had an unknown outcome.
func (w *waiter) hasUnansweredAttempt() bool { return w.mayArriveUntil > 0 }

// A multiStep is set on a waiter that acquires one of the locks of a [Multi]. It gives that lock's
// index, and the number of locks in the Multi.
type multiStep struct {
	call         context.Context // the caller's context, without the leases that the Multi has acquired so far
	index, locks int
}

// awaitAdmission waits until the client's limit on concurrent attempts lets w send an attempt with
// the given timeout. If it returns an error, w has given up.
func (w *waiter) awaitAdmission(timeout time.Duration) (*attempts.Turn, error) {
	c := w.lock.client
	if c.limit == nil {
		return nil, nil
	}
	r := attempts.Request{Key: w.claim.Key, Kind: attempts.First, Timeout: timeout, TTL: c.opts.TTL, Age: c.now().At - w.began}
	call := w.ctx
	if m := w.multi; m != nil && w.attempts == 0 {
		// When attempts have to wait for the concurrency limit, a Multi that already holds its first
		// lock goes ahead of calls that hold none. Otherwise thousands of calls could each hold some of
		// their locks while they wait to request the rest, and all time out.
		if call, r.Front = m.call, m.index > 0; !r.Front {
			r.Following = m.locks - 1
		}
	}
	switch {
	case !w.waits:
		r.Kind, r.MaxWait = attempts.Try, timeout
	case w.queuedInStore:
		r.Kind = attempts.Placed
	case w.attempts > 0, call.Value(leaseKey{}) != nil:
		r.Kind = attempts.Begun
	}
	admission, err := c.limit.Wait(w.ctx, r)
	if err == nil {
		return admission, nil
	}
	switch why := w.stopped(); {
	case why != nil && (w.attempts > 0 || w.queue.keyIsHeld()):
		return nil, w.giveUp(why)
	case errors.Is(why, ErrClosed):
		return nil, why
	case why != nil:
		return nil, fmt.Errorf("%w: %w", why, err)
	case !errors.Is(err, attempts.ErrNoTurn):
		w.queue.recordAnswer(w, answer{trouble: err, since: c.now().At - c.opts.TTL})
	}
	w.withdraw()
	if !w.waits && w.hasUnansweredAttempt() { // this is the retry of a TryAcquire whose first request got no response
		err = retry.Unknown(err)
	}
	return nil, err
}
