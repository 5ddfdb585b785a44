package serve

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/pause"
)

// A health knows whether the store responds, and whether it has paused. It caches both, because
// readiness probes are unauthenticated, and all scans ask the same question.
type health struct {
	backend driver.Backend
	client  *pawl.Client
	log     *slog.Logger
	closed  context.Context

	checking  sync.Mutex // held during a check of readiness
	checkedAt time.Time  // guarded by checking
	ready     atomic.Bool
	fastest   atomic.Int64 // the duration of the fastest successful check; 0 before the first

	mu       sync.Mutex
	unpaused time.Time // guarded by mu: when the store last reported no pause
}

// storeAnswers reports whether the store responds. It asks at most once a second.
func (h *health) storeAnswers() bool {
	h.checking.Lock()
	defer h.checking.Unlock()
	if time.Since(h.checkedAt) < time.Second {
		return h.ready.Load()
	}

	ctx, cancel := context.WithTimeout(h.closed, 2*time.Second)
	defer cancel()
	sent := time.Now()
	_, err := h.client.Inspect(ctx, "readyz")
	if err != nil {
		h.log.Warn("the store is not ready", "store", h.backend.Traits().Name, "error", err)
	} else if took, fastest := time.Since(sent), h.roundTrip(); fastest == 0 || took < fastest {
		h.fastest.Store(int64(took))
	}
	h.checkedAt = time.Now()
	h.ready.Store(err == nil)
	return err == nil
}

// wasReady reports whether the last check succeeded.
func (h *health) wasReady() bool { return h.ready.Load() }

// roundTrip returns the time that the store needs at least to respond, or 0 if that is unknown.
func (h *health) roundTrip() time.Duration { return time.Duration(h.fastest.Load()) }

// A shownPause is a pause of the store, as the API shows it. The zero value means that there is none.
type shownPause struct {
	Text string `json:"paused,omitempty"`
	Left int64  `json:"paused_ms,omitempty"` // how long new locks may still wait: 0 if they don't, and -1 until a reseed
}

// pauseInterval is how often the scans ask a store that is not paused whether it has paused. On a cluster,
// that takes requests to every master.
const pauseInterval = 3 * time.Second

// pauseOf returns the pause of the servers that have key, or of all servers if key is empty.
func (h *health) pauseOf(ctx context.Context, key string) shownPause {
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
func (h *health) findPause(ctx context.Context) shownPause {
	h.mu.Lock()
	recent := time.Since(h.unpaused) < pauseInterval
	h.mu.Unlock()
	if recent {
		return shownPause{}
	}

	paused := h.pauseOf(ctx, "")
	if paused.Text == "" {
		h.mu.Lock()
		h.unpaused = time.Now()
		h.mu.Unlock()
	}
	return paused
}
