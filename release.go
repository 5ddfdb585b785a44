package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

// releaseTimeout bounds how long Release waits for the store.
const releaseTimeout = 5 * time.Second

// Release releases the lock. Before it sends any request, it stops renewing and cancels the
// lease's context with [ErrReleased].
//
// Release uses only the values of ctx and ignores its cancellation, because cancelled work
// must release its lock too. It waits up to 5 seconds for the store, but not past the
// lock's expiry.
//
// If the lease was already lost, or the store no longer has the lock, the error wraps a
// [*LostError]. The lock may have been deleted or force-released, so your work may have
// overlapped with another holder's. Any other error means that the store did not confirm
// the release. The client then retries in the background until the lock expires, and you
// may also call Release again. Releasing a lease twice is not an error.
//
// In two cases Release returns nil even though the store lost the lock after the last
// renewal:
//   - The lock was handed over to another goroutine waiting for the key
//     ([Options.Handover]). No request is sent, and the loss is reported to that goroutine.
//     Set Handover to 1 if every release must reach the store.
//   - The release was retried after an unknown outcome, such as a lost response. The store
//     then can't tell who removed the lock.
//
// Calling Release on a nil lease, which a failed acquire returns, yields [ErrInvalid].
func (l *Lease) Release(ctx context.Context) error {
	if l == nil {
		return errNothingHeld
	}
	if l.root != nil {
		return l.leave()
	}
	k, c := l.claim, l.claim.client
	k.mu.Lock()
	for k.lease == l && k.releasing != nil {
		other := k.releasing
		k.mu.Unlock()
		<-other // wait for the concurrent Release of this lease, which takes at most releaseTimeout
		k.mu.Lock()
	}
	if k.lease != l { // l has already been released, and its claim was handed over to another goroutine
		k.mu.Unlock()
		return nil
	}
	now := c.now()
	if k.checkTerm(now); k.nothingToRelease || k.lost != nil {
		defer k.mu.Unlock()
		return k.releaseEnded()
	}
	if wake := k.queue.handOver(k, now); wake != nil {
		k.mu.Unlock()
		defer wake() // also if the observer panics
		c.opts.Observer.released(l, now.At-l.began, nil)
		return nil
	}
	k.term.Release(now)
	c.beginStoreTask() // before k leaves the keeper, so that Close either finds k or waits for endRelease
	k.end(ErrReleased)
	k.releasing = make(chan struct{})
	claim, end := k.claimToRelease(now), min(now.At+releaseTimeout, k.term.Deadline()+c.opts.Grace)
	k.mu.Unlock()
	return k.endRelease(claim, now.At, c.release(ctx, claim, end))
}

// endRelease records err, the result of a release that began at the time sent, and returns the
// error for the caller. If the store has not confirmed the release, endRelease retries it in the
// background.
func (k *claim) endRelease(claim driver.Claim, sent time.Duration, err error) error {
	c := k.client
	now := c.now().At
	decided := err == nil || errors.Is(err, driver.ErrLost)
	k.mu.Lock()
	close(k.releasing)
	k.releasing = nil
	again := k.releaseUnconfirmed
	if again {
		err = afterUnknownOutcome(err)
	}
	err = c.fail("release", claim.Key, err)
	k.releaseUnconfirmed = !decided
	if decided {
		k.nothingToRelease, k.releaseResult = true, err
	}
	l, end, late := k.lease, k.term.Deadline()+c.opts.Grace, k.mayArriveUntil
	k.queue.leaseEnded(l)
	k.mu.Unlock()
	if decided {
		c.releaseAgain(claim, sent, late, err)
	} else {
		claim := claim // copied, so that claim escapes to the heap only on this path
		c.background(func() {
			err := err
			if end > c.now().At {
				err = c.release(context.Background(), claim, end) // the result is not reported: Release has already returned an error to its caller
			}
			// A permission error may be temporary, so retry every second until the claim expires. Close
			// interrupts the sleep, and so does not wait for these retries.
			for retry.Denied(err) && c.now().At+time.Second < end && sleep(c.closed, time.Second) == nil {
				err = c.release(context.Background(), claim, end)
			}
			c.releaseAgain(claim, sent, late, err)
		})
	}
	c.endStoreTask() // after any retry has begun its own task, and before the observer, which might call Close
	if !again {
		c.opts.Observer.released(l, now-l.began, err)
	}
	return err
}

// releaseAgain guards against an acquire request that got no response, and is still on its way. If
// that request reaches the store after the release, it locks the key again. It can arrive until the
// time late, so releaseAgain releases the claim once more after that, in the background.
//
// The arguments sent and err are the start time and the result of the first release. A release with
// a Keep is not repeated.
func (c *Client) releaseAgain(claim driver.Claim, sent, late time.Duration, err error) {
	if err != nil && !errors.Is(err, driver.ErrLost) {
		// The store has not confirmed the first release. Repeat it only if the acquire can still arrive
		// from now on, so that an unresponsive store does not keep Close waiting.
		sent = c.now().At
	}
	if mayFollow(late, sent) && claim.Keep == 0 {
		claim := claim // copied, so that claim escapes to the heap only on this path
		c.background(func() { c.withdraw(claim, late) })
	}
}

// releaseEnded returns the result of Release for a lease that has already ended. If the lease expired on
// the client's clock, the store may still have the claim. The call to Release shows that the work
// has stopped, so the claim can now be withdrawn. It is called with mu held.
func (k *claim) releaseEnded() error {
	if k.lost == nil {
		return k.releaseResult
	}
	if !k.nothingToRelease {
		k.withdrawInBackground()
	}
	return k.client.fail("release", k.Key, k.lost)
}

// withdrawInBackground removes k, whose lease has ended, from the store. It is called with mu held.
func (k *claim) withdrawInBackground() {
	k.nothingToRelease = true
	claim, late := k.claimToRelease(k.client.now()), k.mayArriveUntil
	k.client.background(func() { k.client.withdraw(claim, late) })
}

// endClosed ends the lease because its client is being closed.
func (k *claim) endClosed() error {
	c := k.client
	k.mu.Lock()
	now := c.now()
	k.checkTerm(now)
	if k.term.State() != term.Live {
		k.mu.Unlock()
		return nil
	}
	k.nothingToRelease = true
	k.lose(&LostError{Reason: driver.Closed})
	if k.lease.lock.resumed && !k.lease.used { // Resume is about to fail: keep the key locked, so that the handle stays usable
		k.mu.Unlock()
		return nil
	}
	claim, end, late := k.claimToRelease(now), min(now.At+closeTimeout-time.Second, k.term.Deadline()), k.mayArriveUntil
	k.mu.Unlock()
	err := c.release(context.Background(), claim, end)
	c.releaseAgain(claim, now.At, late, err)
	if errors.Is(err, driver.ErrLost) {
		err = nil
	}
	return c.fail("release", claim.Key, err)
}

// claimToRelease returns the claim to send in a release request. It sets Keep, the time for which the store
// keeps the key locked after the release, to what remains of MinHold or of the period of a Once. If
// no work was done under the lease (see Lease.used), Keep stays 0. It is called with mu held.
func (k *claim) claimToRelease(now term.Instant) driver.Claim {
	claim, l := k.Claim, k.lease
	if l.used {
		claim.Keep = max(0, l.lock.minHold()-(now.At-l.began))
	}
	return claim
}

// release sends a release request for claim, and retries until the store confirms it, or reports
// that the claim is lost. It then returns nil or ErrLost. If the client's clock reaches end first,
// release returns the last error, but it always makes at least one attempt. It does not retry if
// the store's client is closed, or if the store denies permission.
func (c *Client) release(ctx context.Context, claim driver.Claim, end time.Duration) error {
	ctx = context.WithoutCancel(ctx)
	doubt, patience := false, min(c.opts.TTL/6, 2*time.Second)
	for next := 10 * time.Millisecond; ; next = min(2*next, time.Second) {
		// An attempt normally times out at end or sooner, but always gets at least 50ms. The other
		// limit, patience, is a few seconds at most even for a long TTL, so that a lost request is
		// retried promptly.
		timeout := max(50*time.Millisecond, min(patience, end-c.now().At))
		r, _ := workers.Ask(ctx, c.workers, timeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.backend.Release(ctx, claim) })
		err := r.Err
		if doubt {
			err = afterUnknownOutcome(err)
		}
		if err == nil || errors.Is(err, driver.ErrLost) || retry.Hopeless(err) || c.now().At+next >= end {
			return err
		}
		doubt = doubt || unknown(err)
		if c.now().At >= c.at(r.Deadline) { // the attempt timed out: give the next one longer, in case the store is only slow
			patience = min(2*timeout, releaseTimeout)
		}
		_ = sleep(context.Background(), next)
	}
}

// afterUnknownOutcome interprets the error of a release that was retried after an unknown outcome. If the
// claim is gone, the first release probably removed it, so ErrLost counts as success, unless the
// store reports a forced release.
func afterUnknownOutcome(err error) error {
	if errors.Is(err, driver.ErrLost) && asLost(err).Reason != driver.Forced {
		return nil
	}
	return err
}
