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
	return !slices.ContainsFunc(b.nodes, func(s *nodeState) bool {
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
	// A rejoin succeeds only if its floor is above the node's token counter. On a node that lacks the
	// lock, every waiter's attempt raises that counter to about the current time, so the floor must
	// come from a clock too. Nodes accept any floor, and one that is far in the future would waste
	// the key's tokens. Use the median of the nodes' clocks (the lower one if their number is even),
	// which a single wrong clock can't push ahead.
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
	h.expiredBy = max(h.expiredBy, r.NotAfter+lateSlack+c.TTL)
	h.mu.Unlock()
	ctx, cancel := context.WithDeadline(l.ctx, b.epoch.Add(r.NotAfter))
	defer cancel()
	ans, _, err := b.nodes[r.Node].execute(ctx, r.Op, c, everyNode)
	h.applyEvent(l, func(a *ballot.Attempt, now time.Duration) []ballot.Request {
		if err == nil {
			h.errs[r.Node] = nil // the node is up again, so clear its last error, or the next release would count the node as down
		}
		return a.Rejoined(r, ans, now)
	})
}

// share prepares h for a release by another process, and stops further rejoins. That process does
// not know about the rejoins that we have already sent, and one that arrived after its release
// would lock the key again. share therefore waits until their deadlines have passed.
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
