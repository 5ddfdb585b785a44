package serve

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/internal/pause"
)

// pauseInterval is how often the scans ask a store that is not paused whether it has paused. On a cluster,
// that takes requests to every master.
const pauseInterval = 3 * time.Second

// A pauseCheck remembers when the store last reported no pause. All scans share it.
type pauseCheck struct {
	mu       sync.Mutex
	unpaused time.Time // guarded by mu
}

// A shownPause is a pause of the store, as the API shows it. The zero value means that there is none.
type shownPause struct {
	Text string `json:"paused,omitempty"`
	Left int64  `json:"paused_ms,omitempty"` // how long new locks may still wait: 0 if they don't, and -1 until a reseed
}

// pauseOf returns the pause of the servers that have key, or of all servers if key is empty.
func (h *Handler) pauseOf(ctx context.Context, key string) shownPause {
	report := pause.Read(ctx, h.backend, key)
	shown := shownPause{Text: report.Text}
	switch {
	case report.Delay == nil:
	case report.Delay.Left == 0:
		shown.Left = -1
	default:
		shown.Left = max(1, report.Delay.Left.Milliseconds())
	}
	return shown
}

// findPause returns the pause of all servers, for a scan.
func (h *Handler) findPause(ctx context.Context) shownPause {
	h.pause.mu.Lock()
	recent := time.Since(h.pause.unpaused) < pauseInterval
	h.pause.mu.Unlock()
	if recent {
		return shownPause{}
	}

	paused := h.pauseOf(ctx, "")
	if paused.Text == "" {
		h.pause.mu.Lock()
		h.pause.unpaused = time.Now()
		h.pause.mu.Unlock()
	}
	return paused
}

// stalledReads is how many queues a scan reads concurrently.
const stalledReads = 16

// stalledQueues returns the first waiter of each key with the prefix that has waiters but none of the
// holders. Such a queue lasts only during a pause. A queue that can't be read is left out.
func (h *Handler) stalledQueues(ctx context.Context, prefix string, holders []claim) []claim {
	found, _ := request(ctx, h, scanTimeout, func(ctx context.Context) (driver.State, error) {
		return h.backend.Inspect(ctx, "any", driver.Query{Queued: true, Limit: maxClaims, AllowStale: true})
	})
	keys := slices.DeleteFunc(found.Queued, func(key string) bool {
		_, held := slices.BinarySearchFunc(holders, key, compareKey)
		return held || !strings.HasPrefix(key, prefix)
	})

	firsts := make([]claim, len(keys))
	fanout.Each(stalledReads, keys, func(i int, key string) {
		s, err := h.client.Inspect(ctx, key)
		if err == nil && len(s.Holders) > 0 && !s.Holders[0].Held {
			firsts[i] = claimOf(s.Holders[0])
			firsts[i].Waiting = s.Waiting
			firsts[i].Next = firsts[i].Label
		}
	})
	return slices.DeleteFunc(firsts, func(c claim) bool { return c.Key == "" })
}
