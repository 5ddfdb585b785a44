package serve

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// heartbeat is how often a stream sends a comment if nothing else happens. Proxies close
// connections that are silent for longer, often after a minute.
const heartbeat = 15 * time.Second

// event returns what tells a viewer of v. A failure is told only once.
func (v view) event(changed bool) [][]byte {
	switch failed := v.failed(); {
	case failed != nil && !changed:
		return nil
	case failed != nil:
		data, _ := json.Marshal(failed.body) // our own struct: it can't fail
		return [][]byte{fmt.Appendf(nil, "event: problem\ndata: %s\n\n", data)}
	case changed:
		return slices.Concat([][]byte{[]byte("event: locks\ndata: ")}, v.json(), [][]byte{[]byte("\n")})
	}
	// Without this a viewer who counts down could not tell a lease that nobody renews from a
	// store that is slow to list.
	return [][]byte{fmt.Appendf(nil, "event: same\ndata: {\"age_ms\":%d}\n\n", v.age())}
}

// tell sends the event for v, and reports whether the viewer has taken it.
func (h *Handler) tell(w http.ResponseWriter, v view, changed bool) bool {
	if changed {
		defer h.turn(v)()
	}
	return write(w, v.event(changed)...)
}

// events sends the list again whenever it has changed. If a viewer reads slowly, it misses
// lists in between, and nobody waits for it. The stream ends if the rights of u change.
func (h *Handler) events(w http.ResponseWriter, r *http.Request, u user) {
	defer h.streams.Add(-1)
	if h.streams.Add(1) > maxStreams {
		send(w, tooMany(maxStreams, "streams"))
		return
	}
	prefix, err := parameter(r, "prefix")
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would collect the events
	if r.Method == http.MethodHead || !write(w, []byte(": pawl\n\n")) {
		return
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	look := time.NewTicker(scanRest) // tells the scan that somebody looks
	defer look.Stop()
	prefixes, first := u.within(prefix), true
	var last view
	for {
		v, next, ready := h.view(prefixes)
		if ready && (len(v) == 0 || !slices.EqualFunc(v, last, func(s, old *snapshot) bool { return s.at.Equal(old.at) })) {
			if !first && !h.stillSees(r, prefix, prefixes) {
				return
			}
			changed := first || !slices.EqualFunc(v, last, func(s, old *snapshot) bool { return !s.changed(old) })
			last, first = v, false // also without a change, or each stream would keep another snapshot in memory
			if !h.tell(w, v, changed) {
				return
			}
		}
		select {
		case <-next:
		case <-look.C:
		case <-beat.C:
			if !write(w, []byte(": still here\n\n")) {
				return
			}
		case <-r.Context().Done():
			return
		case <-h.closed.Done():
			return
		}
	}
}

// stillSees reports whether the sender of r has the same keys within prefix as before.
func (h *Handler) stillSees(r *http.Request, prefix string, before []string) bool {
	u := h.userOf(r)
	return u.role.includes(Viewer) && slices.Equal(u.within(prefix), before)
}
