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
