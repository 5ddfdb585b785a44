// Package outage decides when a client reports that its store grants no locks, and that it does again. It has
// no clock, and does no I/O.
//
// A report at each change of state would be noise: a quick restart fails no call, and a store that flaps
// would fill the log. An outage is therefore reported only once it has lasted, and at most once a minute.
package outage

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	reportAfter = 5 * time.Second // for how long acquires must have failed
	reportEvery = time.Minute     // the least time between two reports

	// longestGap is the longest time between two failures that belong together. The store may have been well
	// in between, although nobody asked it.
	longestGap = time.Minute
)

// A Run is a series of failed attempts without a response in between. Its zero value has none.
type Run struct {
	active      bool
	first, last time.Duration
}

// add extends r by an attempt, or begins again with it.
func (r *Run) add(sent, failed time.Duration) {
	if !r.active || sent-r.last > longestGap {
		*r = Run{active: true, first: sent}
	}
	r.last = max(r.last, failed)
}

// A Failure is an acquire attempt to which the store has responded with neither a grant nor a holder.
type Failure struct {
	Key       string
	Sent, At  time.Duration
	PauseLeft time.Duration // if the caller gives up now, how much longer the store says that it may pause
	Reached   bool          // the store has responded, with a reason why it grants nothing yet
	Campaigns bool          // the caller never gives up, so nobody gets the error
}

// A Watch follows the acquire attempts of one client. Its zero value is ready, and it is safe for concurrent use.
type Watch struct {
	calm atomic.Bool // the store has responded, and there is neither a failure nor a report to end

	mu          sync.Mutex
	reached     bool // the store has responded at least once
	all         Run  // the attempts of all callers
	lastFailure time.Duration
	quietUntil  time.Duration
	reported    bool   // an outage was reported, and its end was not
	reportedKey string // if other keys got responses meanwhile, the key that got none
}

// Failed records f, and returns whether to report an outage now. own has the failures of f's caller, because
// other keys may get responses while its shard is down.
func (w *Watch) Failed(f Failure, own *Run) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calm.Store(false)
	w.reached = w.reached || f.Reached
	w.all.add(f.Sent, f.At)
	own.add(f.Sent, f.At)
	w.lastFailure = f.At

	allHaveFailed := f.At-w.all.first+f.PauseLeft >= reportAfter
	ownHaveFailed := f.At-own.first >= reportAfter
	switch {
	case !allHaveFailed && !ownHaveFailed:
		return false
	case !w.reached && !f.Campaigns: // the address is probably wrong, and the caller's error will say so
		return false
	case f.At < w.quietUntil:
		return false
	}

	w.quietUntil = f.At + reportEvery
	w.reported = true
	w.reportedKey = ""
	if !allHaveFailed {
		w.reportedKey = f.Key
	}
	return true
}

// Answered records that the store has granted key, or has named its holder, and returns whether that ends a
// reported outage. Renewals and releases prove nothing, because they succeed during a pause.
func (w *Watch) Answered(key string, sent time.Duration, own *Run) bool {
	*own = Run{}
	if w.calm.Load() {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.reached = true
	w.all = Run{}
	isAnotherKey := w.reportedKey != "" && w.reportedKey != key
	if isAnotherKey && sent-w.lastFailure <= longestGap { // after that, nobody wants the reported key any more
		return false
	}

	ended := w.reported
	w.reported = false
	w.reportedKey = ""
	w.calm.Store(true)
	return ended
}
