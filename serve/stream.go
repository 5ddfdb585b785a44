package serve

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// heartbeat is the interval at which an idle event stream sends a comment line. Proxies close
// connections that stay silent, often after a minute.
const heartbeat = 15 * time.Second

// event returns the server-sent event for v. The argument says whether v differs from the view that
// the client already has. If the store keeps failing, the error is sent only once.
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
	// Confirm that nothing has changed. The dashboard counts each lease down by itself. Without this
	// event, it could not tell whether a lease is really running out, or the scan is only slow to
	// report the renewal.
	return [][]byte{fmt.Appendf(nil, "event: same\ndata: {\"age_ms\":%d}\n\n", v.age())}
}

// sendEvent sends the event for v, and reports whether the write succeeded.
func (h *Handler) sendEvent(w http.ResponseWriter, v view, changed bool) bool {
	if changed {
		defer h.lister.turn(v)()
	}
	return write(w, v.event(changed)...)
}

// events streams the list of locks, and sends it again whenever it changes. A slow viewer skips
// intermediate lists, and delays nobody else. The stream closes if the permissions of u change.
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
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx would buffer the events
	if r.Method == http.MethodHead || !write(w, []byte(": pawl\n\n")) {
		return
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	look := time.NewTicker(scanRest) // calling h.view regularly keeps the scan running
	defer look.Stop()
	prefixes, first := u.within(prefix), true
	var last view
	for {
		v, next, ready := h.lister.view(prefixes)
		if ready && (len(v) == 0 || !slices.EqualFunc(v, last, func(s, old *snapshot) bool { return s.at.Equal(old.at) })) {
			if !first && !h.stillSees(r, prefix, prefixes) {
				return
			}
			changed := first || !slices.EqualFunc(v, last, func(s, old *snapshot) bool { return !s.changed(old) })
			last, first = v, false // always keep the newest view, so that old snapshots can be garbage collected
			if !h.sendEvent(w, v, changed) {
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

// stillSees authorizes r again, and reports whether its user may access the same keys under prefix
// as before.
func (h *Handler) stillSees(r *http.Request, prefix string, before []string) bool {
	u := h.userOf(r)
	return u.role.includes(Viewer) && slices.Equal(u.within(prefix), before)
}
