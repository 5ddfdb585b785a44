package measure

import (
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// pauses tells apart the pauses of one store, each of which refuses many requests.
type pauses struct {
	mu      sync.Mutex
	ends    time.Time // when the last pause ends, at the latest
	counted time.Time // until when it is known to last
}

// note records that p has refused a request. It reports whether p is a new pause, and by how much the
// known time of all pauses has grown. A grace that turns into a full pause counts once.
func (s *pauses) note(sent time.Time, p *driver.Pause) (isNew bool, more time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	isNew = sent.Sub(s.ends) > time.Second
	if isNew {
		s.counted = now
	}
	s.ends = now.Add(p.Left)
	more = max(0, now.Add(p.AtLeast).Sub(s.counted))
	s.counted = s.counted.Add(more)
	return isNew, more
}
