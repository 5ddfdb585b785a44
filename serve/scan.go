package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A scan reads all locks of the store again and again, while somebody looks. All viewers
// share it, so the store has the same work for one as for a thousand. It is bounded in
// time and in claims, and it rests ten times as long as it has worked.
type scan struct {
	handler *Handler
	prefix  string // empty for all locks

	mu      sync.Mutex
	running bool          // guarded by mu
	wanted  time.Time     // guarded by mu: when somebody has looked last
	last    *snapshot     // guarded by mu: nil before the first
	next    chan struct{} // guarded by mu: closed when there is a newer snapshot
}

const (
	scanTimeout = 5 * time.Second // for one scan
	maxClaims   = 5000            // in one scan
	maxInspect  = 100             // up to so many claims, the scan also counts who waits
	scanRest    = time.Second     // between two scans, at least
	scanLinger  = 3 * time.Second // the scan goes on for so long after the last look
)

// A snapshot is the result of a scan.
type snapshot struct {
	claims []claim // by key; their times are as of at
	more   bool    // there are more claims, or the store was too slow
	at     time.Time
	failed *answer // instead of all else

	text   []byte // the claims as JSON, each with a comma after it; all streams share it
	starts []int  // where each claim begins in text, and where the last ends
}

func (s *scan) init(h *Handler) { s.handler, s.next = h, make(chan struct{}) }

// look returns the last snapshot, nil if there is none of late, and a channel that is
// closed when there is a newer one. It starts the scan if that rests.
func (s *scan) look() (*snapshot, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = time.Now()
	if !s.running {
		s.running, s.last = true, nil
		go s.run()
	}
	return s.last, s.next
}

func (s *scan) run() {
	for {
		began := time.Now()
		found := s.handler.snapshot(s.prefix)
		found.encode()
		rest := max(scanRest, 10*time.Since(began))
		s.mu.Lock()
		if s.prefix == "" { // searches overlap, and would count a loss twice
			for _, c := range found.lost(s.last) {
				s.handler.seen.add(event{Key: c.Key, Holder: c.Holder, Reason: driver.Expired})
			}
		}
		s.last = found
		close(s.next)
		s.next = make(chan struct{})
		s.mu.Unlock()
		select {
		case <-time.After(rest):
		case <-s.handler.closed.Done():
		}
		s.mu.Lock()
		if s.handler.closed.Err() != nil || time.Since(s.wanted) > scanLinger+rest {
			s.running = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
	}
}

// snapshot lists the claims that hold. It takes little more than scanTimeout, whatever the
// store does, because the client doesn't wait for it any longer.
func (h *Handler) snapshot(prefix string) *snapshot {
	ctx, cancel := context.WithTimeout(h.closed, scanTimeout)
	defer cancel()
	s := &snapshot{claims: []claim{}, at: time.Now()}
	for holder, err := range h.client.List(ctx, prefix) {
		switch {
		case err != nil && holder.Key != "":
			continue // one key that can't be read
		case err != nil && ctx.Err() == nil && time.Since(s.at) < scanTimeout*7/8: // a client library may time out before ctx
			failed := h.storeFailed("list", "", err, unchanged)
			return &snapshot{failed: &failed, at: s.at}
		case err != nil && len(s.claims) == 0:
			failed := h.storeFailed("list", "", context.DeadlineExceeded, "It may have very many keys of other programs. You can still look at a lock by its name")
			return &snapshot{failed: &failed, at: s.at}
		case err != nil, len(s.claims) == maxClaims:
			s.more = true
		default:
			s.claims = append(s.claims, s.date(claimOf(holder)))
			continue
		}
		break
	}
	slices.SortFunc(s.claims, func(a, b claim) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Token, b.Token)) })
	if len(s.claims) <= maxInspect {
		for i := range s.claims {
			if state, err := h.client.Inspect(ctx, s.claims[i].Key); err == nil {
				s.claims[i].Waiting = state.Waiting
				if first := slices.IndexFunc(state.Holders, func(h driver.Holder) bool { return !h.Held }); first >= 0 {
					s.claims[i].Next = claimOf(state.Holders[first]).Label
				}
			}
		}
	}
	return s
}

// lost returns the claims of old that have ended since because nobody renewed them. A holder
// renews after a third of the TTL, so it has missed that twice when less than a third is
// left. A claim that had more left may have been renewed, and released.
func (s *snapshot) lost(old *snapshot) (lost []claim) {
	if old == nil || s.failed != nil || s.more {
		return nil
	}
	live := map[string]bool{}
	for _, c := range s.claims {
		live[c.Key+"\x00"+c.Holder] = true
	}
	passed := s.at.Sub(old.at).Milliseconds()
	for _, c := range old.claims {
		if 0 <= c.Left && c.Left < c.TTL/3 && c.Left <= passed && !live[c.Key+"\x00"+c.Holder] {
			lost = append(lost, c)
		}
	}
	return lost
}

// date changes the times of c, which are as of now, to what they were at s.at.
func (s *snapshot) date(c claim) claim {
	since := time.Since(s.at).Milliseconds()
	if c.Left >= 0 {
		c.Left += since
	}
	if c.Age >= 0 {
		c.Age = max(0, c.Age-since)
	}
	return c
}

// with returns the part of s whose keys begin with prefix.
func (s *snapshot) with(prefix string) *snapshot {
	if prefix == "" || s.failed != nil {
		return s
	}
	part := *s
	from, _ := slices.BinarySearchFunc(s.claims, prefix, func(c claim, key string) int { return cmp.Compare(c.Key, key) })
	to := from
	for to < len(s.claims) && strings.HasPrefix(s.claims[to].Key, prefix) {
		to++
	}
	part.claims, part.starts = s.claims[from:to], s.starts[from:to+1]
	return &part
}

func (s *snapshot) encode() {
	s.starts = []int{0}
	for _, c := range s.claims {
		text, _ := json.Marshal(c) // our own struct: it can't fail
		s.text = append(append(s.text, text...), ',')
		s.starts = append(s.starts, len(s.text))
	}
}

// encoded returns the claims as the inside of a JSON array.
func (s *snapshot) encoded() []byte {
	return bytes.TrimSuffix(s.text[s.starts[0]:s.starts[len(s.claims)]], []byte(","))
}

// answer returns s as the API shows it.
func (s *snapshot) answer() answer {
	if s.failed != nil {
		return *s.failed
	}
	return answer{http.StatusOK, struct {
		Locks []claim `json:"locks"`
		More  bool    `json:"more"`
		Age   int64   `json:"age_ms"`
	}{s.claims, s.more, time.Since(s.at).Milliseconds()}}
}

// changed reports whether a viewer who has seen old must see s. Time alone changes nothing,
// because viewers count by themselves. A renewal does, because it moves the end.
func (s *snapshot) changed(old *snapshot) bool {
	if old == nil || s.more != old.more || (s.failed == nil) != (old.failed == nil) || len(s.claims) != len(old.claims) {
		return true
	}
	passed := s.at.Sub(old.at).Milliseconds()
	for i, c := range s.claims {
		was := old.claims[i]
		moved := c.Left + passed - was.Left
		if c.Left < 0 {
			moved = c.Left - was.Left
		}
		c.Left, c.Age = was.Left, was.Age
		if c != was || moved < -500 || moved > 500 {
			return true
		}
	}
	return false
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request, _ user) {
	prefix := r.URL.Query().Get("prefix")
	s, next := h.search(prefix)
	for waits := 0; s == nil && waits < 2; waits++ { // for all locks, then for the prefix
		timer := time.NewTimer(scanTimeout + lookTimeout)
		defer timer.Stop()
		select {
		case <-next:
			s, next = h.search(prefix)
			continue
		case <-timer.C:
		case <-h.closed.Done():
		case <-r.Context().Done():
			return
		}
		break
	}
	if s == nil {
		send(w, h.storeFailed("list", "", context.DeadlineExceeded, unchanged))
		return
	}
	send(w, s.with(prefix).answer())
}

// heartbeat is how often a stream sends a comment if nothing else happens. Proxies close
// connections that are silent for longer, often after a minute.
const heartbeat = 15 * time.Second

// still says that s is the same as before. Without it a viewer who counts down could not
// tell a lease that nobody renews from a store that is slow to list.
func (s *snapshot) still() answer {
	return answer{http.StatusOK, struct {
		Age int64 `json:"age_ms"`
	}{time.Since(s.at).Milliseconds()}}
}

// writeEvent tells a viewer of s. A failure is told only once.
func (s *snapshot) writeEvent(w io.Writer, changed bool) error {
	name, a := "same", s.still()
	switch {
	case s.failed != nil && !changed:
		return nil
	case s.failed != nil:
		name, a = "problem", *s.failed
	case changed:
		end := fmt.Appendf(nil, `],"more":%t,"age_ms":%d}`+"\n\n", s.more, time.Since(s.at).Milliseconds())
		for _, part := range [][]byte{[]byte("event: locks\ndata: " + `{"locks":[`), s.encoded(), end} {
			if _, err := w.Write(part); err != nil {
				return err
			}
		}
		return nil
	}
	data, _ := json.Marshal(a.body) // only our own structs: it can't fail
	_, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", name, data)
	return err
}

// events sends the list again whenever it has changed. If a viewer reads slowly, it misses
// lists in between, and nobody waits for it.
func (h *Handler) events(w http.ResponseWriter, r *http.Request, _ user) {
	defer h.streams.Add(-1)
	if h.streams.Add(1) > maxStreams {
		send(w, tooMany(maxStreams, "streams"))
		return
	}
	prefix := r.URL.Query().Get("prefix")
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would collect the events
	w.WriteHeader(http.StatusOK)
	c := http.NewResponseController(w)
	write := func(text string) bool {
		_ = c.SetWriteDeadline(time.Now().Add(patience))
		_, err := w.Write([]byte(text))
		return err == nil && c.Flush() == nil
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	look := time.NewTicker(scanRest) // tells the scan that somebody looks
	defer look.Stop()
	if !write(": pawl\n\n") {
		return
	}
	var last, seen *snapshot
	for {
		s, next := h.search(prefix)
		if s != nil && s != last {
			last = s
			s = s.with(prefix)
			changed := s.changed(seen)
			if changed {
				seen = s
			}
			_ = c.SetWriteDeadline(time.Now().Add(patience))
			if s.writeEvent(w, changed) != nil || c.Flush() != nil {
				return
			}
		}
		select {
		case <-next:
		case <-look.C:
		case <-beat.C:
			if !write(": still here\n\n") {
				return
			}
		case <-r.Context().Done():
			return
		case <-h.closed.Done():
			return
		}
	}
}
