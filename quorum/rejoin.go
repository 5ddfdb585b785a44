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

// A rejoiner is the backend of a node that can take back a hold.
type rejoiner interface {
	// Rejoin writes c with the token c.Grant.Token, and raises the counter to c.Floor. It does
	// nothing if an Acquire would be refused, if the key is held, if c was ended by force, or if
	// the counter may have reached c.Floor.
	Rejoin(ctx context.Context, c driver.Claim) (driver.Grant, error)
}

// canRejoin reports whether all nodes can take back a hold.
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
	// A waiter raises the counter of a free node with each attempt, so the floor must be fresh.
	// Nodes take any floor, so a single clock that is far ahead must not choose it.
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
			h.errs[r.Node] = nil // a release must not take the node for down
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
