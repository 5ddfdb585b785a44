package record

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A stall tracks a period in which the store has rejected every swap that would grant a request,
// although nobody else got the lock.
type stall struct {
	since          time.Time
	last           uint64    // the key's last token
	otherWriteSeen time.Time // snapshot.otherWriteSeen when the last swap failed
	repeats        int       // the number of swaps that failed although no other client had written
}

// slowCommit is how long a stall can be explained by another client's write that is not committed
// yet.
const slowCommit = 500 * time.Millisecond

// dropStalled fails a request with ErrHeld if it has stalled for slowCommit, or for half of its
// timeout. Such a stall means that a transaction in the database blocks
// the key. dropStalled returns the other requests.
func (s *snapshot) dropStalled(batch []*request, clock time.Time) (others []*request) {
	for _, r := range batch {
		if r.stall.note(r.ctx, s) && (r.result.fresh || errors.Is(r.result.err, driver.ErrHeld)) {
			r.done <- &driver.HeldError{Left: -1, Last: r.stall.last, Now: clock}
		} else {
			others = append(others, r)
		}
	}
	return others
}

// note updates s with found, the record that was loaded after a failed swap. It reports whether the
// stall has lasted too long.
func (s *stall) note(ctx context.Context, found *snapshot) bool {
	if s.since.IsZero() || s.last != found.line.Last {
		*s = stall{since: time.Now(), last: found.line.Last}
	} else if s.otherWriteSeen.Equal(found.otherWriteSeen) {
		s.repeats++
	}
	s.otherWriteSeen = found.otherWriteSeen
	patience := slowCommit
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, deadline.Sub(s.since)/2)
	}
	return s.repeats >= 2 && time.Since(s.since) >= patience
}
