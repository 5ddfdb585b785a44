package serve

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A readiness caches whether the store responded to the last check. Readiness probes are
// unauthenticated, so the store is checked at most once a second.
type readiness struct {
	mu sync.Mutex
	at time.Time
	ok atomic.Bool

	fastest atomic.Int64 // the duration of the fastest successful check; 0 before the first
}

// roundTrip returns the time that the store needs at least to respond, or 0 if that is unknown.
func (r *readiness) roundTrip() time.Duration { return time.Duration(r.fastest.Load()) }

// probe serves /healthz and /readyz. It accepts any Host header, because load balancers connect by
// IP address.
func (h *Handler) probe(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/readyz" && !h.storeAnswers() {
		fail(w, http.StatusServiceUnavailable, "the store does not respond: see this server's log")
		return
	}
	send(w, answer{http.StatusOK, struct{}{}})
}

func (h *Handler) storeAnswers() bool {
	h.ready.mu.Lock()
	defer h.ready.mu.Unlock()
	if time.Since(h.ready.at) >= time.Second {
		ctx, cancel := context.WithTimeout(h.closed, 2*time.Second)
		defer cancel()
		sent := time.Now()
		_, err := h.client.Inspect(ctx, "readyz")
		if err != nil {
			h.opts.Log.Warn("the store is not ready", "store", h.traits.Name, "error", err)
		} else if took, fastest := time.Since(sent), h.ready.roundTrip(); fastest == 0 || took < fastest {
			h.ready.fastest.Store(int64(took))
		}
		h.ready.at = time.Now()
		h.ready.ok.Store(err == nil)
	}
	return h.ready.ok.Load()
}
