package quorum

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
	"github.com/pawlock/pawl/internal/workers"
)

// A rejoiner is a node backend that can restore a lock that the node lacks, but a majority still
// has.
type rejoiner interface {
	// Rejoin writes c with the token c.Grant.Token, and raises the counter to c.Floor. It does
	// nothing if an Acquire would be refused, if the key is held, if c was ended by force, or if
	// the counter may have reached c.Floor.
	Rejoin(ctx context.Context, c driver.Claim) (driver.Grant, error)
}

// canRejoin reports whether the backends of all nodes implement rejoiner.
func (b *Backend) canRejoin() bool {
	return !slices.ContainsFunc(b.seats, func(s *seat) bool {
		_, ok := s.Backend.(rejoiner)
		return !ok
	})
}

// beginRenewal begins a round that renews h. mu is held.
func (h *attempt) beginRenewal(floor uint64, now time.Duration) (*ballot.Round, []ballot.Request) {
	b := h.quorum
	if !h.attempt.Incomplete() {
		return h.attempt.Renew(floor, now)
	}
	// A rejoin needs a floor above the node's token counter. Waiters raise a free node's counter with
	// each attempt, so the floor is based on the current time. Nodes don't validate the floor, so take
	// that time from the median of their clocks (the lower median if their number is even), which a
	// single clock that is far ahead can't distort.
	var clock uint64
	if c := b.clocks(); c.known >= b.majority() {
		clock = uint64(max(0, (now + c.lower).Microseconds()))
	}
	return h.attempt.RenewAndRejoin(floor, clock, b.timeout(h.claim.TTL), now)
}

// rejoin sends r to its node.
func (h *attempt) rejoin(l call, r ballot.Request) {
	b := h.quorum
	h.mu.Lock()
	c := h.nodeClaim(r)
	h.until = max(h.until, r.NotAfter+lateSlack+c.TTL)
	h.mu.Unlock()
	ctx, cancel := context.WithDeadline(l.ctx, b.epoch.Add(r.NotAfter))
	defer cancel()
	ans, _, err := b.seats[r.Node].carryOut(ctx, r.Op, c)
	h.feed(l, func(a *ballot.Attempt, now time.Duration) []ballot.Request {
		if err == nil {
			h.errs[r.Node] = nil // clear the old error, or a release would consider the node to be down
		}
		return a.Rejoined(r, ans, now)
	})
}

// share prepares h for a release by another process. That process does not know of our
// rejoins, so share waits until none of them can arrive after its release.
func (h *attempt) share(ctx context.Context) error {
	h.mu.Lock()
	h.attempt.Share()
	wait := h.attempt.RejoinsEnd() - h.quorum.now()
	h.mu.Unlock()
	if wait <= 0 {
		return nil
	}
	if err := workers.Sleep(ctx, wait); err != nil {
		return fmt.Errorf("wait for the lock to be restored on a server: %w", err)
	}
	return nil
}
