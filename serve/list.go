package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/pawlock/pawl/serve/internal/claims"
)

// A view holds the locks that one user sees, sorted by key. It has one element for each key prefix:
// the part of a snapshot whose keys have that prefix. The elements share their claims with the
// original snapshots, without copying them.
type view []*snapshot

func (v view) failed() *answer {
	for _, s := range v {
		if s.failed != nil {
			return s.failed
		}
	}
	return nil
}

// age returns the age of v's oldest snapshot, in milliseconds.
func (v view) age() (age int64) {
	for _, s := range v {
		age = max(age, time.Since(s.at).Milliseconds())
	}
	return age
}

// A listing is the response body of /v1/locks.
type listing struct {
	Locks []claim `json:"locks"`
	More  bool    `json:"more"`
	Age   int64   `json:"age_ms"`

	Paused    string  `json:"paused,omitempty"` // this and the next field are those of a shownPause
	PauseLeft int64   `json:"paused_ms,omitempty"`
	Queues    []claim `json:"queues,omitempty"`
}

// json encodes v as a [listing], in chunks to be written in order. The claims are already encoded,
// once for all viewers, so they are spliced between the brackets of an empty listing.
func (v view) json() [][]byte {
	more := slices.ContainsFunc(v, func(s *snapshot) bool { return s.more })
	var paused shownPause
	var queues []claim
	for _, s := range v {
		paused = cmp.Or(paused, s.paused)
		queues = append(queues, s.queues...)
	}
	empty, _ := json.Marshal(listing{Locks: []claim{}, More: more, Age: v.age(), Paused: paused.Text, PauseLeft: paused.Left, Queues: queues}) // can't fail
	end := bytes.IndexByte(empty, ']')
	text := [][]byte{empty[:end]}
	for _, s := range v {
		if len(s.claims) == 0 {
			continue
		}
		if len(text) > 1 {
			text = append(text, []byte(","))
		}
		text = append(text, s.encoded())
	}
	return append(text, append(empty[end:], '\n'))
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request, u user) {
	prefix, err := parameter(r, "prefix")
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(h.closed, scanTimeout+claims.LookTimeout)
	defer cancel()
	v, next, ready := h.lister.view(u.within(prefix))
	for !ready {
		select {
		case <-next:
			v, next, ready = h.lister.view(u.within(prefix))
		case <-ctx.Done():
			send(w, h.storeFailed("list", "", context.DeadlineExceeded, unchanged))
			return
		case <-r.Context().Done():
			return
		}
	}
	if failed := v.failed(); failed != nil {
		send(w, *failed)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	defer h.lister.turn(v)()
	write(w, v.json()...)
}

// write writes and flushes text, and reports whether that succeeded before the write deadline.
func write(w http.ResponseWriter, text ...[]byte) bool {
	c := http.NewResponseController(w)
	_ = c.SetWriteDeadline(time.Now().Add(patience))
	for _, part := range text {
		if _, err := w.Write(part); err != nil {
			return false
		}
	}
	return c.Flush() == nil
}
