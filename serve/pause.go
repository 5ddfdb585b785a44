package serve

import (
	"context"
	"sync"
	"time"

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

// findPause returns why the store grants no locks, and for how long; or "".
func (h *Handler) findPause(ctx context.Context) string {
	h.pause.mu.Lock()
	recent := time.Since(h.pause.unpaused) < pauseInterval
	h.pause.mu.Unlock()
	if recent {
		return ""
	}

	paused := pause.Find(ctx, h.backend, "")
	if paused == "" {
		h.pause.mu.Lock()
		h.pause.unpaused = time.Now()
		h.pause.mu.Unlock()
	}
	return paused
}
