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
}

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
		_, err := h.client.Inspect(ctx, "readyz")
		if err != nil {
			h.opts.Log.Warn("the store is not ready", "store", h.traits.Name, "error", err)
		}
		h.ready.at = time.Now()
		h.ready.ok.Store(err == nil)
	}
	return h.ready.ok.Load()
}
