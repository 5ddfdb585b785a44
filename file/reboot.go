package file

import (
	"math"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// persistent reports whether e must outlive a reboot. A place in the queue never does.
func persistent(e driver.Entry) bool { return e.Held && e.Claim.Persist }

// persistent reports whether l has a claim that must outlive a reboot.
func (l *line) persistent() bool { return slices.ContainsFunc(l.Entries, persistent) }

// persistKept lets the claim id outlive a reboot, if it was released with a Keep.
func (l *line) persistKept(id string) {
	for i := range l.Entries {
		if e := &l.Entries[i]; e.Kept && e.Claim.ID == id {
			e.Claim.Persist = true
		}
	}
}

// carryOver brings l from the earlier boot of h into this one. It drops the claims whose
// processes have ended with that boot, and moves the others to the present clock.
func (l *line) carryOver(h header, now driver.Instant) {
	// A period of an older client is kept, but not persistent.
	l.Entries = slices.DeleteFunc(l.Entries, func(e driver.Entry) bool { return !persistent(e) && !e.Kept })
	if len(l.Entries) == 0 {
		l.Notices = nil
		return
	}
	certain, byWall := passedSince(h, now)
	move := func(t, passed time.Duration) time.Duration {
		return now.Clock + min(t-h.clock-passed, math.MaxInt64-now.Clock)
	}
	for i := range l.Entries {
		e, passed := &l.Entries[i], certain
		if e.Kept || e.Claim.Local { // nobody works under it, so a wrong clock can't give two holders
			passed = byWall
		}
		e.Since, e.Expires = move(e.Since, passed), move(e.Expires, passed)
	}
	for i := range l.Notices {
		l.Notices[i].Expires = move(l.Notices[i].Expires, certain)
	}
}

// A wall clock that has gone back by more than resetWall was reset, and tells nothing.
const resetWall = 24 * time.Hour

// passedSince returns the time that has certainly passed since h was written in an earlier boot,
// and the time that has passed if the wall clock is right.
//
// Only the time since this boot is certain. The wall clock can make that smaller, because the
// clock of a new boot may have begun before h was written. That happens if a disk moves to a
// machine that runs already, or if a container gets a new name for the boot at each start.
func passedSince(h header, now driver.Instant) (certain, byWall time.Duration) {
	byWall = now.Wall.Sub(time.UnixMicro(h.wall))
	if !h.persistent || byWall <= -resetWall { // only a persistent header has a date
		return now.Clock, now.Clock
	}
	byWall = min(max(0, byWall), math.MaxInt64/2) // the caller's sums must not overflow
	return min(now.Clock, byWall), byWall
}
