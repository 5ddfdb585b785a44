package serve

import (
	"bytes"
	_ "embed"
	"net/http"
	"strings"
	"time"

	"github.com/pawlock/pawl/serve/dashboard"
)

//go:embed openapi.yaml
var openAPI []byte

func (h *Handler) page(w http.ResponseWriter, r *http.Request, _ user) { h.file(w, r, "index.html") }

func (h *Handler) asset(w http.ResponseWriter, r *http.Request, _ user) {
	h.file(w, r, strings.TrimPrefix(r.URL.Path, "/"))
}

func (h *Handler) file(w http.ResponseWriter, r *http.Request, name string) {
	content, err := dashboard.Files.ReadFile("static/" + name)
	if err != nil {
		fail(w, http.StatusNotFound, "the dashboard has no such file")
		return
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}

func (h *Handler) openAPI(w http.ResponseWriter, _ *http.Request, _ user) {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(openAPI)
}

func (h *Handler) metrics(w http.ResponseWriter, r *http.Request, u user) {
	if h.opts.Metrics == nil {
		fail(w, http.StatusNotFound, "this server has no metrics")
		return
	}
	if u.bounded {
		fail(w, http.StatusForbidden, "the metrics cover all keys, but you may see only some: log in as a user without prefixes")
		return
	}
	// The metrics infer whether the store is up from this server's requests to it. Send the readiness
	// check's read, so that even the first scrape has a result to report. Skip it if the last check
	// succeeded: if the store later rejected only writes, successful reads would keep reporting it as
	// up.
	if !h.health.wasReady() {
		h.health.storeAnswers()
	}
	h.opts.Metrics.ServeHTTP(w, r)
}

// probe serves /healthz and /readyz. It accepts any Host header, because load balancers connect by
// IP address.
func (h *Handler) probe(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/readyz" && !h.health.storeAnswers() {
		fail(w, http.StatusServiceUnavailable, "the store does not respond: see this server's log")
		return
	}
	send(w, answer{http.StatusOK, struct{}{}})
}
