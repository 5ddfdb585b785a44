package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A Once runs something at most once in a period, on the first of many machines that
// asks: the nightly report, the hourly bill. Like a [Lock] it has no state.
//
// It is a mutex that the store keeps for the whole period, counted from the grant.
// Releasing it, or a crash, does not end the period. The store counts the time. On
// Kubernetes and S3 the clocks of the machines matter too: a period can end three seconds
// late, and a machine with a wrong clock can make it longer. After an election on etcd, the
// clocks of the machines end the period of a run that is over.
//
// The end of the period is not exact to the millisecond. So for an hourly job choose a
// period that is a little shorter than an hour, or wait a little for the next period with
// [Once.Lock].
type Once struct{ lock *Lock }

// Once returns the key for one run in each period of length every.
func (c *Client) Once(key string, every time.Duration) *Once {
	checked := *c
	switch longest := c.traits.MaxTTL - c.opts.Grace; {
	case c.bad != nil:
	case every <= 0:
		checked.bad = &FieldError{Field: "Every", Why: fmt.Sprintf("is %v: a period must be positive", every)}
	case every > longest:
		checked.bad = c.traits.TooLong("Every", fmt.Sprintf("is %v: the longest period in this store is %v", every, longest))
	}
	l := checked.Mutex(key)
	l.every = every
	return &Once{l}
}

// ErrRetry is for the function of [Once.Do]: if its error wraps ErrRetry, the period is
// not used up.
var ErrRetry = errors.New("pawl: this run does not count")

// Do calls f if nobody has done so in this period, and reports whether it did. It makes
// one attempt, limited by ctx. If somebody else was first, that is no error. The context
// of f ends with ctx, or when the lease is lost.
//
// The period is used up as soon as f is called, even if f fails, or the process crashes
// or closes the client. If you want another try, return an error that wraps [ErrRetry].
// Then the key is free at once, even with a MinHold, and the next client that asks runs
// its f.
//
// If f takes longer than the period, the key is kept until f ends. Do returns the error
// of f as [Lock.Do] does. ErrLost means that somebody else may have run it
// too. To end a period early, call [Client.ForceRelease].
//
// If the period is not positive, or longer than the store can keep, Do returns
// ErrInvalid.
func (o *Once) Do(ctx context.Context, f func(ctx context.Context, lease *Lease) error) (ran bool, err error) {
	lease, err := o.lock.TryAcquire(ctx)
	switch {
	case errors.Is(err, ErrHeld):
		return false, nil
	case err != nil:
		return false, err
	}
	return true, lease.do(ctx, func(ctx context.Context, lease *Lease) error {
		err := f(ctx, lease)
		if errors.Is(err, ErrRetry) {
			lease.freeAtOnce()
		}
		return err
	})
}

// Lock returns the lock that is kept for the period. Use it to hold the lock yourself, or
// to wait for the next period. Its [*HeldError] says who was first, and when the period
// ends. Waiters have no order: any of them may be next.
func (o *Once) Lock() *Lock { return o.lock }

// freeAtOnce lets the release of l free the key at once, even with a MinHold or in the
// period of a Once.
func (l *Lease) freeAtOnce() {
	l.claim.mu.Lock()
	defer l.claim.mu.Unlock()
	l.used = false
}
