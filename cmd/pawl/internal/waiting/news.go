package waiting

import (
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A troubleNews decides which of the store's errors in one wait deserve a message: the first of each
// [troubleKind]. The brief pause of a new or restarted Redis is routine, and gets one only if the wait
// outlasts it.
type troubleNews struct {
	routineUntil time.Time
	told         map[troubleKind]bool
}

func newTroubleNews(began time.Time, verbose bool) *troubleNews {
	n := &troubleNews{told: map[troubleKind]bool{}}
	if !verbose {
		n.routineUntil = began.Add(briefPause)
	}
	return n
}

func (n *troubleNews) isNews(trouble error, now time.Time) bool {
	left := retry.PauseLeft(trouble)
	isBrief := 0 < left && left <= briefPause
	if isBrief && now.Before(n.routineUntil) {
		return false
	}
	return !n.told[kindOf(trouble)]
}

// printed records that trouble has had its message.
func (n *troubleNews) printed(trouble error) {
	kind := kindOf(trouble)
	n.told[kind] = true
	if kind == pausedForLong { // its last seconds are no news
		n.told[starting] = true
		n.told[quarantined] = true
	}
}

// A troubleKind is a state of a store that grants nothing. A restart can pass through all of them, and
// the last takes longest. Each gets its own message, or the store would seem to be still down.
type troubleKind int

const (
	outage        troubleKind = iota
	starting                  // the store is loading its data
	quarantined               // the store pauses
	pausedForLong             // the store pauses for more than briefPause, which it may learn only during a brief pause
)

// briefPause is above the pause of a Redis server that is new, or has lost nothing.
const briefPause = 3 * time.Second

func kindOf(trouble error) troubleKind {
	if retry.PauseLeft(trouble) > briefPause {
		return pausedForLong
	}
	if _, ok := errors.AsType[*driver.Pause](trouble); ok {
		return quarantined
	}
	if retry.Ends(trouble) {
		return starting
	}
	return outage
}
