package serve

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/serve/internal/claims"
)

// A lockReader makes one pass of a [scan]. It has no state of its own.
type lockReader struct {
	*explainer
	client *pawl.Client
	sender *claims.Sender
	health *health
	seen   *seen
	fair   bool // the store has queues
	closed context.Context
}

// snapshot lists the current holders. It returns soon after scanTimeout even if the store hangs,
// because the pawl client stops waiting then.
func (r *lockReader) snapshot(prefix string) *snapshot {
	ctx, cancel := context.WithTimeout(r.closed, scanTimeout)
	defer cancel()
	s := &snapshot{claims: []claim{}, at: time.Now()}
	size := 0
	for holder, err := range r.client.List(ctx, prefix) {
		switch {
		case err != nil && holder.Key != "":
			continue // skip a key that can't be read, and list the others
		case err != nil && ctx.Err() == nil && time.Since(s.at) < scanTimeout*7/8:
			// The store has failed, and not merely run out of time. An error in the last eighth of
			// the timeout counts as a timeout, because a client library may time out before ctx
			// does.
			failed := r.storeFailed("list", "", err, unchanged)
			return &snapshot{failed: &failed, at: s.at}
		case err != nil && !r.health.storeAnswers(): // the store has stalled, and is not merely large
			failed := r.storeFailed("list", "", context.DeadlineExceeded, unchanged)
			return &snapshot{failed: &failed, at: s.at}
		case err != nil && len(s.claims) == 0:
			failed := r.storeFailed("list", "", context.DeadlineExceeded, "The store may contain many keys of other programs. You can still look up a lock by its name")
			return &snapshot{failed: &failed, at: s.at}
		case err != nil, len(s.claims) == maxClaims, size > maxText:
			s.more = true
		default:
			size += len(holder.Key) + len(holder.ID) + len(holder.NextLabel)
			c := s.date(claimOf(holder))
			c.Waiting = holder.Waiting
			c.Next = veilLabel(holder.Key, holder.NextLabel)
			s.claims = append(s.claims, c)
			continue
		}
		break
	}
	slices.SortFunc(s.claims, func(a, b claim) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Token, b.Token)) })
	s.paused = r.health.findPause(ctx)
	if s.paused.Left != 0 && r.fair {
		s.queues = r.stalledQueues(ctx, prefix, s.claims)
	}
	return s
}

// stalledReads is how many queues a scan reads concurrently.
const stalledReads = 16

// stalledQueues returns the first waiter of each key with the prefix that has waiters but none of the
// holders. Such a queue lasts only during a pause. A queue that can't be read is left out.
func (r *lockReader) stalledQueues(ctx context.Context, prefix string, holders []claim) []claim {
	found, _ := r.sender.Inspect(ctx, "any", driver.Query{Queued: true, Limit: maxClaims, AllowStale: true}, scanTimeout)
	keys := slices.DeleteFunc(found.Queued, func(key string) bool {
		_, held := slices.BinarySearchFunc(holders, key, compareKey)
		return held || !strings.HasPrefix(key, prefix)
	})

	firsts := make([]claim, len(keys))
	fanout.Each(stalledReads, keys, func(i int, key string) {
		s, err := r.client.Inspect(ctx, key)
		if err == nil && len(s.Holders) > 0 && !s.Holders[0].Held {
			firsts[i] = claimOf(s.Holders[0])
			firsts[i].Waiting = s.Waiting
			firsts[i].Next = firsts[i].Label
		}
	})
	return slices.DeleteFunc(firsts, func(c claim) bool { return c.Key == "" })
}
