package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

// Renew renews the lease immediately, without waiting for the next scheduled renewal. If
// the store reports that the lock is gone, the lease is lost. After any other error the
// lease keeps its previous deadline.
//
// Background renewals continue. A successful Renew restarts their interval, and a failed one never
// postpones the next of them.
func (l *Lease) Renew(ctx context.Context) error {
	if err := l.Check(0); err != nil {
		return err
	}
	k := l.claim
	if err := workers.Why(ctx); err != nil {
		return k.client.fail("renew", k.Key, err)
	}
	return l.restart(ctx, "renew", k.client.backend.Renew)
}

// A restarter is a request that restarts the TTL of a granted claim: a renewal or a downgrade.
type restarter func(context.Context, driver.Claim) (driver.Grant, error)

// restart sends the request for a call to Renew or Downgrade, and waits for the response. op names
// the operation in errors.
func (l *Lease) restart(ctx context.Context, op string, send restarter) error {
	k := l.claim
	k.mu.Lock()
	now := k.client.now()
	timeout := min(k.term.Patience(now), k.term.End()-now.At)
	k.mu.Unlock()
	resend := func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
		return retry.IfDisconnected(ctx, func() (driver.Grant, error) { return send(ctx, claim) })
	}
	r, later := workers.Ask(ctx, k.client.workers, timeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, k.restart(ctx, op, resend) })
	if later != nil {
		return k.client.fail(op, k.Key, r.Err)
	}
	return cmp.Or(l.Check(0), r.Err)
}

// errAlreadyReported marks a renewal failure that has already been reported to the observer.
var errAlreadyReported = errors.New("overdue")

// renew sends one background renewal. ctx limits the request, and lasts for most of the lease, so
// its timeout would come too late as a warning. The context overdue expires sooner. If there is no
// response by then, renew warns the observer, and keeps waiting.
func (k *claim) renew(ctx, overdue context.Context) error {
	return k.restart(ctx, "renew", func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
		stop := context.AfterFunc(overdue, k.reportOverdue)
		grant, err := k.client.backend.Renew(ctx, claim)
		if !stop() && err != nil {
			err = errors.Join(errAlreadyReported, err)
		}
		return grant, err
	})
}

// reportOverdue tells the observer that a renewal has no answer yet.
func (k *claim) reportOverdue() {
	c := k.client
	k.mu.Lock()
	l, live, left := k.lease, k.term.State() == term.Live, k.term.Left(c.now())
	k.mu.Unlock()
	if f := c.opts.Observer.RenewFailed; f != nil && live {
		f(l, c.fail("renew", k.Key, fmt.Errorf("%w: %w", context.DeadlineExceeded, workers.ErrNoAnswer)), left)
	}
}

// restart sends one renewal or downgrade, and applies the result: renewed, lost, rejected or
// unknown. The last two leave the deadline unchanged. The lease expires on time even if send never
// returns. The observer is called without mu held, because it may be slow or call the lease's
// methods.
func (k *claim) restart(ctx context.Context, op string, send restarter) error {
	c := k.client
	k.mu.Lock()
	claim, l, ended := k.Claim, k.lease, k.lease.cause
	k.mu.Unlock()
	if ended != nil {
		return ended // the lease was released or lost before the request could be sent
	}
	sent := c.now()
	claim.TTL = l.lock.ttl(sent.At - l.began)
	grant, err := send(ctx, claim)

	k.mu.Lock()
	l, now := k.lease, c.now()
	left := k.term.Left(now)
	if err == nil && grant.Units != 0 && grant.Units < k.Units() {
		// The store says that the claim has fewer units than we think, so it was downgraded. Our own
		// Downgrade updates k before it sends anything, so this was done by another process that
		// resumed the same handle.
		err = handle.Outdated()
	}
	switch {
	case errors.Is(err, driver.ErrLost):
		if k.term.State() == term.Live {
			k.nothingToRelease = true
			k.lose(asLost(err))
		}
	case err == nil:
		k.checkTerm(now)
		every := max(c.opts.renewEvery(), minRenewEvery)
		jitter := dice.N(l.values, every/5) - every/10
		if !k.term.Renewed(l.lock.reliableTTL(claim.TTL, grant.TTL), sent, now, jitter) {
			k.withdrawLateRenewal(now)
			break
		}
		grant.Token, grant.Block = k.Grant.Token, k.Grant.Block // keep the claim's tokens: a renewal never changes them
		if sent.At < k.term.Sent().At {
			// The responses arrived out of order: a renewal that was sent after this one has already
			// succeeded. Keep the store's timestamp from that newer renewal, because Detach copies it
			// into the handle.
			grant.Now = k.Grant.Now
		}
		k.Grant = grant
		c.keeper.schedule(k)
		asked := k.recordNotice(grant.Notice)
		k.mu.Unlock()
		if f := c.opts.Observer.Renewed; f != nil {
			f(l, now.At-sent.At, left)
		}
		if f := c.opts.Observer.Asked; f != nil && asked {
			f(l, *grant.Notice)
		}
		return nil
	case k.term.State() == term.Live:
		k.term.Failed(now)
		c.keeper.schedule(k)
		k.mu.Unlock()
		err = c.fail(op, k.Key, err)
		if f := c.opts.Observer.RenewFailed; f != nil && !errors.Is(err, errAlreadyReported) {
			f(l, err, left)
		}
		return err
	}
	defer k.mu.Unlock()
	return l.cause
}

// withdrawLateRenewal handles a renewal that succeeded after the lease was lost. The lease is not revived, but
// the renewal has extended the claim in the store, so it withdraws the claim. The holder's
// work may still be stopping, so it first waits until the claim would have expired without this
// renewal, including Grace. Close does not wait for that withdrawal. It is called with mu held.
func (k *claim) withdrawLateRenewal(now term.Instant) {
	if k.lost != nil && !k.nothingToRelease {
		end, claim := k.term.Deadline()+k.client.opts.Grace, k.claimToRelease(now)
		k.client.background(func() {
			if sleep(k.client.closed, end-k.client.now().At) == nil {
				k.client.withdraw(claim, 0)
			}
		})
	}
}
