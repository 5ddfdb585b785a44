// Package claims sends the requests of pawl serve to its store. It knows no HTTP.
package claims

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/notice"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// RequestTimeout limits one request to the store. Acquires and renewals use a third of the TTL if that is
// shorter.
const RequestTimeout = 5 * time.Second

// A Sender sends claims to a store on behalf of callers, which hold the locks themselves.
//
// Each request runs on a worker, so that it times out even if the backend hangs. The Sender limits how
// many acquires and withdrawals are in flight. It also tracks them by claim ID, because a caller may
// repeat a request, or withdraw it, while the first is still on its way.
type Sender struct {
	backend driver.Backend
	closed  context.Context // is cancelled when the server closes

	workers workers.Workers
	changes workers.Workers // for acquires and releases: see the function change

	limit       *attempts.Limit // nil if there is none
	places      places
	withdrawals attempts.Withdrawals

	attemptsInFlight    inFlight[chan struct{}] // each channel is closed when the store has responded to its acquire
	withdrawalsInFlight inFlight[*withdrawal]
}

// New returns a Sender whose waits end when closed is done. A concurrentAttempts of 0 selects the
// store's default.
func New(closed context.Context, b driver.Backend, concurrentAttempts int) *Sender {
	traits := b.Traits()
	return &Sender{
		backend:     resendingBackend{b},
		closed:      closed,
		changes:     workers.Workers{Punctual: traits.Punctual},
		limit:       attempts.New(traits, concurrentAttempts, closed.Done()),
		places:      places{byID: map[string]*time.Timer{}},
		withdrawals: attempts.NewWithdrawals(traits, closed.Done()),
	}
}

// Backend returns the store, which repeats a request once if its connection was closed.
func (s *Sender) Backend() driver.Backend { return s.backend }

// TimeoutOf returns how long an attempt for c may take.
func TimeoutOf(c driver.Claim) time.Duration { return min(c.TTL/3, RequestTimeout) }

// AwaitAttempt waits until the limit on concurrent attempts allows an attempt for c. It fails if
// ctx is done or the given deadline passes first.
func (s *Sender) AwaitAttempt(ctx context.Context, c driver.Claim, kind attempts.Kind, end time.Time) (*attempts.Turn, error) {
	if s.limit == nil {
		return nil, nil
	}
	if s.places.has(c.ID) {
		kind = attempts.Placed
	}
	return s.limit.Wait(ctx, attempts.Request{Key: c.Key, Kind: kind, Timeout: TimeoutOf(c), MaxWait: max(time.Until(end), time.Nanosecond)})
}

// Attempt sends one acquire request for c to the store. It waits for the response even if the
// caller has disconnected, but no longer than the attempt's timeout. That is long enough, because
// of the contract of driver.Backend: a request that reaches the store after its deadline never
// returns a grant.
func (s *Sender) Attempt(turn *attempts.Turn, c driver.Claim) (driver.Grant, error) {
	returned := make(chan struct{})
	defer close(returned)
	s.attemptsInFlight.add(c.ID, returned)
	defer s.attemptsInFlight.remove(c.ID, returned)

	grant, err := change(context.Background(), s, TimeoutOf(c), func(ctx context.Context) (driver.Grant, error) {
		return handle.Whole(turn.Acquire(ctx, s.backend, c))
	})
	if s.limit != nil {
		s.places.note(c, err)
	}
	return grant, err
}

// Try makes one attempt for a caller that does not wait for the key. It waits only for a short pause of
// the store.
func (s *Sender) Try(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	began := time.Now()
	for {
		turn, err := s.AwaitAttempt(ctx, c, attempts.Try, time.Now().Add(TimeoutOf(c)))
		if err != nil {
			return driver.Grant{}, err
		}
		grant, err := s.Attempt(turn, c)
		if !retry.OutwaitsPause(err, time.Since(began), false) || workers.Sleep(ctx, retry.PausePoll) != nil {
			return grant, err
		}
	}
}

// maxSpins is how many waits in a row may return immediately before a waiter pauses.
const maxSpins = 5

// Wait returns when another attempt may succeed, limit has elapsed, or ctx is done. spins counts
// the consecutive waits that returned immediately, and the result is the new count. A few of those
// are normal on a busy key, where a pause would delay the whole queue.
func (s *Sender) Wait(ctx context.Context, c driver.Claim, held *driver.HeldError, limit time.Duration, spins int) int {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c.Lifetime = s.closed
	began := time.Now()
	_, err := request(bounded, s, limit, func(context.Context) (struct{}, error) {
		return struct{}{}, s.backend.Wait(bounded, c, held)
	})
	if err == nil && time.Since(began) >= time.Millisecond {
		return 0
	}
	if err != nil || spins >= maxSpins {
		workers.Sleep(bounded, 50*time.Millisecond) // avoid a busy loop against a failing store
	}
	return spins + 1
}

// Renew restarts the TTL of the lock that the handle describes.
func (s *Sender) Renew(ctx context.Context, of handle.Handle) (driver.Grant, error) {
	c := of.Claim()
	return request(ctx, s, TimeoutOf(c), func(ctx context.Context) (driver.Grant, error) {
		periodLeft, err := s.PeriodLeft(ctx, of)
		if err != nil {
			return driver.Grant{}, err
		}
		c.TTL = max(c.TTL, periodLeft) // a renewal must not cut a period short
		return handle.Whole(s.backend.Renew(ctx, c))
	})
}

// PeriodLeft returns the remaining period of a once-per-period lock, and 0 for other locks.
func (s *Sender) PeriodLeft(ctx context.Context, of handle.Handle) (time.Duration, error) {
	if of.Every <= 0 {
		return 0, nil
	}

	// The handle does not say how much of the period has passed by now, so ask the store.
	holder, err := s.Holder(ctx, of.Key, driver.Query{Limit: 1, AllowStale: true})
	if holder == nil || holder.ID != of.ID {
		return of.Every, err // the claim's age is unknown, so assume that the whole period remains
	}
	return max(0, of.Every-max(0, holder.Age)), nil
}

// End releases c in the store.
func (s *Sender) End(c driver.Claim) error {
	s.places.remove(c.ID)
	_, err := change(context.Background(), s, RequestTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, s.backend.Release(ctx, c)
	})
	return err
}

// maxWithdrawalWait is how long the limit on concurrent withdrawals may delay a response. After
// that, the withdrawal continues in the background.
const maxWithdrawalWait = 100 * time.Millisecond

// Withdraw releases a claim that no caller can use. outcome is the result of its last attempt. An
// unanswered attempt may still reach the store until its timeout, so Withdraw releases once more
// after that. If the releases fail, the claim expires after its TTL.
func (s *Sender) Withdraw(c driver.Claim, outcome error) {
	limit := s.withdrawals
	if outcome == nil || errors.Is(outcome, driver.ErrHeld) {
		// The store has granted or queued the claim, so other clients may be waiting behind it.
		// Release it immediately, without the limit on concurrent withdrawals.
		limit = attempts.Withdrawals{}
	}
	release := func() { _ = s.End(c) }
	sent := limit.Do(maxWithdrawalWait, release)
	go func() {
		if !sent && !limit.Do(c.TTL, release) {
			return
		}
		workers.Sleep(s.closed, RequestTimeout)
		s.withdrawals.Do(c.TTL, release)
	}()
}

// A withdrawal is a call of EndBehindAttempts that has not finished. Like an attempt, it continues
// after its caller has hung up.
type withdrawal struct {
	stop     context.CancelFunc // prevents its second release
	finished chan struct{}      // closed when it sends no more releases, and waits for none
}

// EndBehindAttempts is like End, for a claim that may have attempts in flight. An attempt continues
// after its caller has hung up, and the store may execute it after the release.
func (s *Sender) EndBehindAttempts(c driver.Claim) error {
	stopped, stop := context.WithCancel(context.Background())
	defer stop()
	w := &withdrawal{stop: stop, finished: make(chan struct{})}
	defer close(w.finished)
	s.withdrawalsInFlight.add(c.ID, w)
	defer s.withdrawalsInFlight.remove(c.ID, w)

	// Don't wait for the attempts yet: one may already hold the key, and have lost its response.
	pending := s.attemptsInFlight.of(c.ID)
	err := s.End(c)
	confirmed := err == nil || errors.Is(err, driver.ErrLost)
	if len(pending) == 0 || !confirmed {
		return err
	}

	for _, returned := range pending {
		select {
		case <-returned: // at most the attempt's timeout, after which the store grants nothing
		case <-stopped.Done():
		}
	}
	if stopped.Err() != nil {
		return err // a later acquire has taken over the claim, with whatever these attempts get
	}
	return s.End(c)
}

// StopWithdrawals keeps earlier withdrawals of the claim id from releasing a new acquire's grant:
//
//  1. An acquire hangs in the store. Its caller times out, and sends a withdrawal.
//  2. The withdrawal hangs too, or waits for that acquire. The caller starts over with the same id.
//  3. The new acquire is granted. If the withdrawal sent its release now, a rival could get the key.
//
// A release that is in flight can't be recalled, so StopWithdrawals waits for it, or until ctx is done.
func (s *Sender) StopWithdrawals(ctx context.Context, id string) {
	earlier := s.withdrawalsInFlight.of(id)
	for _, w := range earlier {
		w.stop()
	}

	for _, w := range earlier {
		select {
		case <-w.finished: // at most the timeout of a release
		case <-ctx.Done():
			return
		}
	}
}

// LookTimeout limits a read for an operator, a release request and a forced release.
const LookTimeout = 10 * time.Second

// Inspect reads key within timeout.
func (s *Sender) Inspect(ctx context.Context, key string, q driver.Query, timeout time.Duration) (driver.State, error) {
	return request(ctx, s, timeout, func(ctx context.Context) (driver.State, error) {
		return s.backend.Inspect(ctx, key, q)
	})
}

// Holder returns the first holder of key, or nil if the key is free. It is meant for keys that are
// held exclusively.
func (s *Sender) Holder(ctx context.Context, key string, q driver.Query) (*driver.Holder, error) {
	if err := driver.ValidateKey(key); err != nil {
		return nil, err
	}
	state, err := s.Inspect(ctx, key, q, LookTimeout)
	if err != nil || len(state.Holders) == 0 || !state.Holders[0].Held {
		return nil, err
	}
	return &state.Holders[0], nil
}

// AskRelease is [notice.Ask] with a timeout.
func (s *Sender) AskRelease(ctx context.Context, key string, n driver.Notice, holders []driver.Holder, stored []driver.Notice) (asked int, err error) {
	return request(ctx, s, LookTimeout, func(ctx context.Context) (int, error) {
		return notice.Ask(ctx, s.backend, key, n, holders, stored)
	})
}

// request calls f, and waits for its result until timeout or until ctx is done. Cancelling ctx does
// not cancel f, so that the outcome does not depend on when the caller disconnected.
func request[T any](ctx context.Context, s *Sender, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	r, later := workers.Ask(ctx, &s.workers, timeout, f)
	if later != nil {
		return r.Value, context.DeadlineExceeded
	}
	return r.Value, r.Err
}

// change is like request, but is used only for acquires and releases. request runs f on another
// goroutine, so that it can return even if f hangs. change saves that goroutine if ctx can't be
// cancelled and the backend guarantees to return by the deadline (driver.Traits.Punctual). That
// guarantee does not cover Inspect, which must go through request.
func change[T any](ctx context.Context, s *Sender, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	r, later := workers.Ask(ctx, &s.changes, timeout, f)
	decided := r.Err == nil || errors.Is(r.Err, driver.ErrHeld) || errors.Is(r.Err, driver.ErrLost)
	// Detect a timeout by the clock, and not by the error, because every client library reports a
	// timeout with a different error.
	timedOut := !decided && !time.Now().Before(r.Deadline)
	if later != nil || timedOut {
		return r.Value, context.DeadlineExceeded
	}
	return r.Value, r.Err
}
