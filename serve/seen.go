package serve

import (
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recent"
)

// seen remembers the most recent losses and forced releases that this server has observed.
type seen struct {
	since  time.Time
	onLost func(key, reason string) // Observer.Lost

	mu     sync.Mutex
	events []event
	ended  recent.Map[string, bool] // the public names (see nameOf) of the claims that are known to be released or lost
}

const maxSeen = 100

type event struct {
	Key    string `json:"key"`
	Holder string `json:"holder"`
	Reason string `json:"reason"` // as in driver.LostError
	By     string `json:"by"`
	Why    string `json:"why"`
	Ago    int64  `json:"ago_ms"`
	at     time.Time
}

// end records that the claim with the given public name was released or lost, and reports whether
// that was not known before. The same claim can be reported several times: the background [scan]
// may detect a loss before the holder does, and a client may retry its release.
func (s *seen) end(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, _ := s.ended.Get(name)
	s.ended.Set(name, true)
	return !known
}

// noteLoss reports the loss e to the dashboard and the observer. It does nothing, and returns
// false, if the claim was already known to have ended.
func (s *seen) noteLoss(e event) bool {
	if !s.end(e.Holder) {
		return false
	}
	s.add(e)
	if s.onLost != nil {
		s.onLost(e.Key, e.Reason)
	}
	return true
}

func (s *seen) add(e event) {
	e.at = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.events) == maxSeen {
		s.events = slices.Delete(s.events, 0, 1)
	}
	s.events = append(s.events, e)
}

// last returns the events on the keys that u may access, newest first, split into forced releases
// and other losses.
func (s *seen) last(u user) (forced, lost []event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	forced, lost = []event{}, []event{}
	for _, e := range slices.Backward(s.events) {
		if !u.sees(e.Key) {
			continue
		}
		e.Ago = time.Since(e.at).Milliseconds()
		if e.Reason == driver.Forced {
			forced = append(forced, e)
		} else {
			lost = append(lost, e)
		}
	}
	return forced, lost
}
