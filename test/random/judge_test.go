package random

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// slots is the capacity of all semaphores.
const slots = 3

// A size is how much of a key a caller has asked for.
type size struct{ weight, capacity int }

// A hold is a grant, as one caller observed it.
type hold struct {
	key, id string
	token   uint64
	size    size
	ttl     time.Duration
	period  time.Duration // if not 0, the key must stay held for this long after asked
	asked   time.Time
	valid   func() bool
	resumed bool
	manual  bool // the lease is not renewed in the background

	// outlasts is set for the first holder of a Once in Go, whose lease survives an outage. Such a
	// holder detects a forced release only while the network is healthy.
	outlasts bool

	told time.Time
}

func (h *hold) String() string {
	return fmt.Sprintf("%s on %s (token %d, size %v, TTL %v, period %v, resumed %v)", h.id, h.key, h.token, h.size, h.ttl, h.period, h.resumed)
}

// A judge checks pawl's guarantees on the holds of one run.
type judge struct {
	t       *testing.T
	network *network

	mu     sync.Mutex
	holds  []*hold
	forced map[string]bool // by claim ID: a forced release was sent, whether or not it succeeded
	retry  map[string]bool // by claim ID: the holder requested a retry, so its period does not count
	events []string
	counts map[string]int
}

// note counts an event, and logs it for the failure report.
func (j *judge) note(event string, details ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[event]++
	j.events = append(j.events, fmt.Sprint(time.Since(j.network.began), " ", event, " ", details))
}

// fail reports the first failure, with the latest events. The caller holds mu.
func (j *judge) fail(format string, args ...any) {
	if !j.t.Failed() {
		j.t.Errorf("at %v: %s, after\n%s", time.Since(j.network.began), fmt.Sprintf(format, args...), strings.Join(j.events[max(0, len(j.events)-25):], "\n"))
	}
}

// change calls f with mu held.
func (j *judge) change(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
}

// begin checks a new hold against all earlier ones.
func (j *judge) begin(h *hold) {
	j.note("hold", h)
	j.mu.Lock()
	defer j.mu.Unlock()
	h.told = time.Now()
	earlier := j.holds
	j.holds = append(j.holds, h)
	if j.forced[h.id] || !h.valid() {
		return
	}
	taken := h.size.weight
	for _, other := range earlier {
		if other.key != h.key {
			continue
		}
		if !h.resumed && other.told.Before(h.asked) && other.token >= h.token {
			j.fail("the token of %v is not above that of %v", h, other)
		}
		if j.forced[other.id] {
			continue
		}
		if early := time.Until(other.asked.Add(other.period)); early > 0 && other.id != h.id && !j.retry[other.id] {
			j.fail("%v began %v before the end of the period of %v", h, early, other)
		}
		if !other.valid() {
			continue
		}
		if other.size.capacity == slots {
			taken += other.size.weight
		}
		if h.size.weight == h.size.capacity || other.size.weight == other.size.capacity || taken > h.size.capacity {
			j.fail("%v holds beside %v", h, other)
		}
	}
}

// victim picks a valid hold for the caller to force-release, and marks it as forced. It returns nil if
// there is none.
func (j *judge) victim(s *source) *hold {
	j.mu.Lock()
	defer j.mu.Unlock()
	valid := slices.DeleteFunc(slices.Clone(j.holds), func(h *hold) bool { return !h.valid() })
	if len(valid) == 0 {
		return nil
	}
	h := pick(s, valid...)
	j.forced[h.id] = true
	return h
}

// awaitLoss checks that no lease of a claim is valid one TTL after the store has confirmed its forced
// release.
func (j *judge) awaitLoss(forced *hold) {
	j.note("force", forced.id)
	time.Sleep(forced.ttl)
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, h := range j.holds {
		switch {
		case h.id != forced.id, h.outlasts && (h.manual || j.network.soundFor() < 2*h.ttl):
		case h.valid():
			j.fail("%v is valid one TTL after a force", h)
		case h.outlasts:
			j.counts["a Once hears of a force"]++
		}
	}
}

// lost checks that the loss of h has a cause: a forced release, no background renewal, or a recent
// network fault.
func (j *judge) lost(h *hold, err error) {
	j.note("loss", h.id, err)
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.forced[h.id] && !h.manual && j.network.soundFor() > 2*h.ttl {
		j.fail("%v was lost on a sound network: %v", h, err)
	}
}
