package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/ctxvalue"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

type acquired struct {
	Key    string `json:"key"`
	Token  uint64 `json:"token"`
	Left   int64  `json:"left_ms"`
	Waited int64  `json:"waited_ms"`
	Handle string `json:"handle"`
}

type busy struct {
	Error   string  `json:"error"`
	Holders []claim `json:"holders"`
	Place   int     `json:"place"`
	Handle  string  `json:"handle,omitempty"`
}

const (
	maxWait        = time.Minute
	attemptTimeout = 5 * time.Second  // for one request to the store, if a third of the TTL is longer
	maxSilence     = 10 * time.Second // between two attempts of one who waits
	maxSpins       = 5                // attempts in a row without a pause, if the store wakes a waiter at once
	drift          = 0.01             // share of the TTL that is given away to clocks of unequal rate, as in pawl.Options
)

// acquire gets a lock for the caller, who is its holder. This server only passes the claim
// on, and forgets it.
//
// If the caller has sent an id, the server never withdraws the claim, not even when the
// caller has gone. The caller may have lost the answer, repeated its request at another
// server, and hold the lock by now. Nothing here can tell. A claim that nobody wants ends
// with its TTL.
//
// Without an id, only this call knows the ID of the claim. Nobody else can use it before the
// answer is sent, so the server withdraws what it can't hand over.
func (h *Handler) acquire(ctx context.Context, u user, in acquireIn) answer {
	received := time.Now()
	c, err := h.claimFor(u, in)
	if err != nil {
		return h.storeFailed("acquire", in.Key, err, "")
	}
	if in.Wait > 0 {
		defer h.waiters.Add(-1)
		if h.waiters.Add(1) > maxWaiters {
			return tooMany(maxWaiters, "waiting requests")
		}
	}
	done := h.acquiring(u, c.Key)
	end := received.Add(in.Wait.duration())
	spins, rule := 0, retry.Wait{Rights: &h.allowed, Key: c.Key, TTL: in.ttl()}
	kind := attempts.First
	if in.Wait == 0 {
		kind = attempts.Try
	}
	var grant driver.Grant
	mayBeStored := false // an attempt may have left the claim in the store
	mayContend := h.traits.Fair
	for ctx.Err() == nil {
		turn, noTurn := h.awaitAttempt(ctx, c, kind, received.Add(max(in.Wait.duration(), timeoutOf(c))))
		if noTurn != nil && kind != attempts.Begun { // nothing was sent, so nothing is withdrawn
			if ctx.Err() != nil || h.closed.Err() != nil {
				break
			}
			done(grant, noTurn)
			return h.storeFailed("acquire", c.Key, noTurn, "")
		}
		sent := time.Now()
		last := !sent.Before(end) || noTurn != nil
		// With an id the caller can come back, so it keeps its place in the queue. Otherwise
		// the last attempt leaves the queue, if it gets nothing. A once takes no place: if its
		// caller crashed there, the place would last a whole period.
		c.Queue = in.Wait > 0 && in.Every == nil && (!last || in.ID != "")
		if noTurn == nil { // otherwise the last answer of the store stands
			grant, err = h.attempt(turn, c)
			kind = attempts.Begun
			mayBeStored = mayBeStored || !errors.Is(err, driver.ErrRefused)
		}
		if second := retry.SecondError(err); last && in.ID == "" && errors.Is(second, driver.ErrHeld) {
			h.withdraw(c, err) // the first copy may still arrive
			err = second
		}
		rule.Note(err)
		var held *driver.HeldError
		switch {
		case ctx.Err() != nil: // an answer would reach nobody
		case err == nil:
			c.Grant = grant
			done(grant, nil)
			waited := sent.Sub(received) // less than since the caller sent its request
			return answer{http.StatusOK, acquired{c.Key, grant.Token, lasts(leased(grant, in.ttl(), in.every()), waited), waited.Milliseconds(), h.handleOf(in, c)}}
		case errors.As(err, &held):
			if last {
				if in.Wait > 0 {
					err = errors.Join(err, context.DeadlineExceeded)
				}
				done(grant, err)
				return h.busy(in, c, held)
			}
			if !mayContend {
				defer h.awaitContention(ctx, c, end)()
				mayContend = true
			}
			spins = h.wait(ctx, c, held, min(time.Until(end), in.ttl()/3, maxSilence), spins)
		case errors.Is(err, driver.ErrLost) && in.ID != "":
			done(grant, err)
			return answer{http.StatusGone, goneOf("acquire", c, err, "This id was already granted, and its lock is no longer held. Generate a new id for each lock")}
		case last || rule.Hopeless(err, time.Since(received), h.inspectError):
			done(grant, err)
			if in.ID == "" && mayBeStored {
				h.withdraw(c, err)
			}
			return h.storeFailed("acquire", c.Key, err, "Send the request again, with the same id if it has one: the lock may have been granted")
		default:
			pause(ctx, min(time.Until(end), 250*time.Millisecond))
		}
	}
	done(driver.Grant{}, context.Canceled)
	if in.ID == "" && mayBeStored {
		h.withdraw(c, err)
	}
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("acquire %q: this server is stopping. Send the request again", c.Key))
}

// giveUp undoes an acquire for a caller that has got no handle. The claim may wait, hold, or
// never have reached the store.
func (h *Handler) giveUp(_ context.Context, u user, in acquireIn) answer {
	if in.ID == "" {
		return failure(http.StatusBadRequest, "id is missing: send the same fields as to /v1/acquire")
	}
	in.Wait = 0
	c, err := h.claimFor(u, in)
	if err == nil {
		err = h.end(c)
	}
	if err != nil && !errors.Is(err, driver.ErrLost) {
		return h.storeFailed("withdraw", in.Key, err, "Send it again, or the lock request will expire after its TTL")
	}
	h.noteRelease(u, c)
	return answer{http.StatusOK, struct{}{}}
}

// inspectError returns the error with which the store answers a look at key.
func (h *Handler) inspectError(key string) error {
	_, err := request(h.closed, h, attemptTimeout, func(ctx context.Context) (driver.State, error) {
		return h.backend.Inspect(ctx, key, 1)
	})
	return err
}

// end releases c in the store.
func (h *Handler) end(c driver.Claim) error { return h.endWith(context.Background(), c) }

// endWith is end with the values of ctx.
func (h *Handler) endWith(ctx context.Context, c driver.Claim) error {
	h.places.remove(c.ID)
	_, err := change(ctx, h, attemptTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, h.backend.Release(ctx, c)
	})
	return err
}

// lasts returns what a holder has of a TTL by its own clock, if it has waited before. Its
// clock may be slower than ours and the store's, during the wait too.
func lasts(ttl, waited time.Duration) int64 {
	return max(0, ttl-term.Drift(drift, ttl+waited)).Milliseconds()
}

func (h *Handler) handleOf(in acquireIn, c driver.Claim) string {
	return handle.Handle{
		Backend: h.traits.Name, Key: c.Key, ID: c.ID, Weight: c.Weight, Capacity: c.Capacity, TTL: in.ttl(), Every: in.every(),
		Grant: c.Grant.Token, Token: c.Grant.Token, Ref: c.Grant.Ref, Now: c.Grant.Now,
	}.String()
}

// busy answers that the key is held. If c waits in the queue, it keeps its place for its
// TTL, and longer if the caller repeats the request. With the handle the caller gives it up.
func (h *Handler) busy(in acquireIn, c driver.Claim, held *driver.HeldError) answer {
	held.Holder.Key, held.Holder.Label = c.Key, veilLabel(c.Key, held.Holder.Label)
	b := busy{Error: fmt.Sprintf("acquire %q: %v", c.Key, held), Holders: []claim{claimOf(held.Holder)}, Place: held.Place}
	if held.Place > 0 {
		b.Handle = h.handleOf(in, c)
	}
	return answer{http.StatusLocked, b}
}

// wait returns when another attempt may succeed, after limit at the latest, or when the
// caller has gone. spins is how many waits in a row have ended at once, and the result is the
// new count. A few are normal on a busy key, where a pause would hold up the whole queue.
func (h *Handler) wait(ctx context.Context, c driver.Claim, held *driver.HeldError, limit time.Duration, spins int) int {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	_, err := request(bounded, h, limit, func(context.Context) (struct{}, error) {
		return struct{}{}, h.backend.Wait(ctxvalue.WithLifetime(bounded, h.closed), c, held)
	})
	if err == nil && time.Since(began) >= time.Millisecond {
		return 0
	}
	if err != nil || spins >= maxSpins {
		pause(bounded, 50*time.Millisecond) // so that a store in trouble doesn't get requests without end
	}
	return spins + 1
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// request waits for the answer of f until timeout or the end of ctx. The request itself goes
// on if ctx is cancelled: its outcome must not depend on the moment at which a caller left.
func request[T any](ctx context.Context, h *Handler, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	r, later := workers.Ask(ctx, &h.workers, timeout, f)
	if later != nil {
		return r.Value, context.DeadlineExceeded
	}
	return r.Value, r.Err
}

// change is like request for an acquire or a release. A punctual backend ends these by their
// deadline, so they need no second goroutine. It promises no such thing for Inspect.
func change[T any](ctx context.Context, h *Handler, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	r, later := workers.Ask(ctx, &h.changes, timeout, f)
	decided := r.Err == nil || errors.Is(r.Err, driver.ErrHeld) || errors.Is(r.Err, driver.ErrLost)
	timedOut := !decided && !time.Now().Before(r.Deadline) // each client library has its own error for that
	if later != nil || timedOut {
		return r.Value, context.DeadlineExceeded
	}
	return r.Value, r.Err
}
