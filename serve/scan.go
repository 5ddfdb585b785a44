package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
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
	maxText     = 8 << 20         // bytes of keys and labels in one scan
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
				s.handler.noteLoss(event{Key: c.Key, Holder: c.Holder, Reason: driver.Expired})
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
	size := 0
	for holder, err := range h.client.List(ctx, prefix) {
		switch {
		case err != nil && holder.Key != "":
			continue // one key that can't be read
		case err != nil && ctx.Err() == nil && time.Since(s.at) < scanTimeout*7/8: // a client library may time out before ctx
			failed := h.storeFailed("list", "", err, unchanged)
			return &snapshot{failed: &failed, at: s.at}
		case err != nil && len(s.claims) == 0:
			failed := h.storeFailed("list", "", context.DeadlineExceeded, "The store may contain many keys of other programs. You can still look up a lock by its name")
			return &snapshot{failed: &failed, at: s.at}
		case err != nil, len(s.claims) == maxClaims, size > maxText:
			s.more = true
		default:
			size += len(holder.Key) + len(holder.ID)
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
		if !c.Done && c.Kind != kindOnce && c.Kind != kindMinHold && 0 <= c.Left && c.Left < c.TTL/3 && c.Left <= passed && !live[c.Key+"\x00"+c.Holder] {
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

// changed reports whether a viewer who has seen old must see s. Time alone changes nothing,
// because viewers count by themselves. A renewal does, because it moves the end.
func (s *snapshot) changed(old *snapshot) bool {
	if s.more != old.more || (s.failed == nil) != (old.failed == nil) || len(s.claims) != len(old.claims) {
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
