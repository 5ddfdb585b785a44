package quorum

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
)

// Release implements driver.Backend. It returns once a majority has confirmed;
// the other nodes are told in the background, until they confirm or the TTL is
// over. A node that has not answered the acquire is told after it has, or when
// it can't grant it any more.
func (b *Backend) Release(ctx context.Context, c driver.Claim) error {
	e, end, ended := b.book.findGrant(c)
	if ended {
		if end.lost == nil || c.Grant.Token == 0 {
			return nil
		}
		// A denied renewal leaves such a claim on the other nodes: see ballot.Attempt.Share.
		if h, _ := b.resume(c); h != nil && c.Persist {
			b.sendRelease(ctx, h, c)
		}
		return end.lost
	}
	if e != nil {
		// An Acquire that is under way is let end: what it may bring has to go too.
		select {
		case e.turn <- struct{}{}:
			defer e.leave()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if h := b.book.held(e); h != nil {
			if c.Grant.Token != 0 && c.Grant.Token != h.token() {
				return &driver.LostError{Reason: driver.Expired}
			}
			err := b.release(ctx, h, c)
			if err == nil {
				// Earlier attempts are being withdrawn. Wait for that, so that nobody
				// sees their claims as a hold. If the time is too short, it goes on in
				// the background.
				_ = b.outlast(ctx, e, c)
			}
			return err
		}
		if err := b.forget(ctx, e, c); err != nil || c.Grant.Token == 0 {
			return err
		}
	}
	h, err := b.resume(c)
	if h == nil || err != nil {
		return err
	}
	return b.release(ctx, h, c)
}

// release ends h at the nodes.
func (b *Backend) release(ctx context.Context, h *attempt, c driver.Claim) error {
	began := b.now()
	round, expired := b.sendRelease(ctx, h, c)
	settled := func() bool { return round.Result() != ballot.Pending }
	enough := func() bool { return settled() || h.attempt.Left() <= len(b.seats)-b.majority() }
	// Only a period is released with a Keep by a process that has not renewed it, and its TTL covers it.
	kept := func() bool { return h.valid == 0 || h.kept <= h.valid || h.attempt.Kept() }
	if err := h.wait(ctx, b.timeout(h.ttl())+lateSlack, enough); err == nil {
		took := b.now() - began
		patience := max(took, minPause)
		if expired { // it is probably lost, and a slow node may have the deciding vote
			patience = b.timeout(h.ttl())
		}
		_ = h.wait(ctx, patience, settled)
		h.mu.Lock()
		round.Impatient()
		h.mu.Unlock()
		_ = h.wait(ctx, b.timeout(h.ttl()), settled)
		// A majority may be nodes that never had it, because they are down; each
		// of the others is then needed by whoever comes next.
		_ = h.wait(ctx, b.timeout(h.ttl()), h.free)
		_ = h.wait(ctx, b.timeout(h.ttl()), kept)
		// The rest are given half as long again, so that whoever comes next finds
		// the key free at all nodes, and none of them is waited for.
		_ = h.wait(ctx, took/2, func() bool { return !round.Open() })
	}

	h.mu.Lock()
	result, votes := round.Result(), append([]ballot.Verdict(nil), round.Votes()...)
	unkept := !kept()
	h.mu.Unlock()
	// A force may have reached a majority, and not yet the node that has confirmed. If one node
	// tells of a force, only a majority of confirmations proves that the hold has lasted.
	if result == ballot.Carried && confirmed(votes) < b.majority() && h.lost().Reason == driver.Forced {
		result = ballot.Denied
	}
	if result == ballot.Carried && unkept {
		result = ballot.Failed
	}
	h.tell("release", resultWords(result), votes, 1, b.now()-began)
	switch {
	case result == ballot.Carried:
		b.book.end(c.ID, ending{nil, h.number})
		return nil
	case result == ballot.Denied:
		lost := h.lost()
		b.book.end(c.ID, ending{lost, h.number})
		return lost
	case ctx.Err() != nil:
		return errors.Join(context.Cause(ctx), h.noMajority("release", "too few nodes responded in time", votes))
	}
	return h.noMajority("release", "too few nodes responded", votes)
}

// sendRelease begins the release of h, and reports whether its TTL was over by then.
func (b *Backend) sendRelease(ctx context.Context, h *attempt, c driver.Claim) (round *ballot.Round, expired bool) {
	l := b.newCall(ctx, h.ttl())
	began := b.now()
	h.mu.Lock()
	if c.Keep > 0 && h.kept == 0 {
		h.claim.Keep, h.kept = c.Keep, began+c.Keep
		h.until = max(h.until, h.kept)
	}
	expired = h.valid > 0 && began >= h.valid
	round, requests := h.attempt.Release(began)
	h.wake()
	h.mu.Unlock()
	h.send(l, requests)
	return round, expired
}

// confirmed counts the nodes that have said yes.
func confirmed(votes []ballot.Verdict) (n int) {
	for _, v := range votes {
		if v == ballot.Yes {
			n++
		}
	}
	return n
}

// free reports whether enough nodes are up and have nothing of an ended hold for
// others to get a majority. mu is held.
func (h *attempt) free() bool {
	taken := 0
	for i, err := range h.errs {
		down := err != nil && !errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrLost)
		if down || h.attempt.Has(i) {
			taken++
		}
	}
	return taken <= len(h.errs)-h.quorum.majority()
}

// forget drops a claim of which nothing but failed attempts is known, once those
// have left nothing that keeps others from a majority.
func (b *Backend) forget(ctx context.Context, e *entry, c driver.Claim) error {
	if err := b.outlast(ctx, e, c); err != nil {
		return err
	}
	b.book.drop(c.ID)
	return nil
}

// outlast waits until nothing that failed attempts have left keeps others from a
// majority, the next attempt of the same claim included.
func (b *Backend) outlast(ctx context.Context, e *entry, c driver.Claim) error {
	b.book.mu.Lock()
	past := e.past
	b.book.mu.Unlock()
	end := b.now() + b.timeout(c.TTL) + lateSlack
	for _, h := range past {
		if err := h.wait(ctx, end-b.now(), h.clear); err != nil {
			return fmt.Errorf("release of a failed attempt: %w", err)
		}
	}
	return nil
}
