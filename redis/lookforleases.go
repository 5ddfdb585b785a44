package redis

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// concurrentLookups limits the runs of left.lua in flight.
const concurrentLookups = 64

// lookForLeases finds out which of the client's leases a new or flushed master lacks, tells their
// holders, and notes the result in g. intact says that the master has the client's last beat.
func (a *attendance) lookForLeases(ctx context.Context, g *greeting, master string, intact bool) error {
	s := g.seat
	a.mu.Lock()
	s.Suspend()
	vouched, oldHome := s.Vouched, s.home
	if !intact {
		vouched = 0
	}
	doubted := a.ledger.Doubt(vouched, a.now())
	a.mu.Unlock()

	doubted = a.onMaster(ctx, doubted, s, oldHome)
	gone := doubted // without its last beat, the master pauses anyway, and a renewal says as much as a lookup
	if intact {
		var err error
		id, _, _ := strings.Cut(master, ":")
		if gone, err = a.missing(ctx, g, doubted, id); err != nil {
			return err
		}
	}
	tellHolders(gone)

	a.mu.Lock()
	longest := a.ledger.LostSince(s.Vouched)
	a.mu.Unlock()
	for _, c := range gone {
		longest = max(longest, c.TTL)
	}
	g.checked = master
	if longest > 0 {
		g.report = "lost"
	}
	g.toldNow = g.toldNow || longest > roll.LongestLease
	return nil
}

// onMaster returns those claims that the master of s may have to keep. The slot map may be changing, so
// a claim is left out only if both the old map and the new one put it elsewhere.
func (a *attendance) onMaster(ctx context.Context, claims []roll.Claim, s *seat, oldHome string) (kept []roll.Claim) {
	newHome, unknown := a.b.node.Home(ctx, s.keys.master)
	for _, c := range claims {
		home, err := a.b.node.Home(ctx, a.b.names.lock(c.Key))
		if unknown != nil || err != nil || c.Home == oldHome || home == newHome {
			kept = append(kept, c)
		}
	}
	return kept
}

// missing returns those claims that the master id does not keep as long as their holders rely on them.
func (a *attendance) missing(ctx context.Context, g *greeting, claims []roll.Claim, id string) (gone []roll.Claim, failed error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var lookups sync.WaitGroup
	inFlight := make(chan struct{}, concurrentLookups)
	for _, c := range claims {
		if inFlight <- struct{}{}; ctx.Err() != nil {
			break
		}
		lookups.Go(func() {
			defer func() { <-inFlight }()
			k := a.b.names.of(c.Key)
			owner, left, err := a.left(ctx, g.ask, keys{lock: k.lock, shares: k.shares}, c.ID, c.Token)
			apart := a.onTwoShards(ctx, k.lock, g.seat.keys.master)

			a.mu.Lock()
			defer a.mu.Unlock()
			switch {
			case err != nil && failed == nil:
				failed = err
				cancel()
			case err != nil, !a.ledger.Has(c.ID):
			case !a.vouchesFor(owner, id, apart, c, left):
				gone = append(gone, c)
			}
		})
	}
	lookups.Wait()
	if failed == nil {
		failed = ctx.Err()
	}
	return gone, failed
}

// onTwoShards reports whether the slot map has two masters for these keys.
func (a *attendance) onTwoShards(ctx context.Context, first, second string) bool {
	one, err := a.b.node.Home(ctx, first)
	other, otherErr := a.b.node.Home(ctx, second)
	return err == nil && otherErr == nil && one != other
}

// vouchesFor reports whether c is safe, if the master owner keeps it for left, and the client is checking
// in with the master id. The earlier master may still answer, which proves nothing, unless the roll has
// only moved away from it. apart says so. It is called with mu held.
func (a *attendance) vouchesFor(owner, id string, apart bool, c roll.Claim, left time.Duration) bool {
	now := a.now()
	if owner == id || apart {
		return c.Keeps(left, now)
	}
	for _, other := range a.seats {
		if other.ID() == owner && other.Covers(0, now) {
			return true // it is on another shard, whose own roll protects it
		}
	}
	return false
}

// tellHolders makes the holders renew the claims now, so that they learn of a loss.
func tellHolders(claims []roll.Claim) {
	keys := map[driver.Renewer][]string{}
	for _, c := range claims {
		if holder, ok := c.Holder.(driver.Renewer); ok {
			keys[holder] = append(keys[holder], c.Key)
		}
	}
	for holder, keys := range keys {
		holder.RenewNow(keys)
	}
}
