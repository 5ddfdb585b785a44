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
func (b *backend) carryOver(l *line, h header, now driver.Instant) {
	// A period of an older client is kept, but not persistent.
	l.Entries = slices.DeleteFunc(l.Entries, func(e driver.Entry) bool { return !persistent(e) && !e.Kept })
	if len(l.Entries) == 0 {
		l.Notices = nil
		return
	}
	oldNow := h.clock + b.passedSince(h, now)
	move := func(t time.Duration) time.Duration { return now.Clock + min(t-oldNow, math.MaxInt64-now.Clock) }
	for i := range l.Entries {
		e := &l.Entries[i]
		e.Since, e.Expires = move(e.Since), move(e.Expires)
	}
	for i := range l.Notices {
		l.Notices[i].Expires = move(l.Notices[i].Expires)
	}
}

// A wall clock that has gone back by more than resetWall was reset, and tells nothing.
const resetWall = 24 * time.Hour

// passedSince returns the time that has certainly passed since h was written in an earlier boot.
//
// That is the time for which the machine is known to have run. Only the wall clock knows for how
// long it was off, and that clock may be wrong. So the wall clock never makes the result larger.
//
// It can make the result smaller, because the clock of a new boot may have begun before h was
// written. That happens if a disk moves to a machine that runs already, or if a container gets a
// new name for the boot at each start.
func (b *backend) passedSince(h header, now driver.Instant) time.Duration {
	reached, between := b.knownUptime(h.boot)
	sameBoot := max(0, reached-h.clock)
	passed := sameBoot + between + now.Clock
	if wall := now.Wall.Sub(time.UnixMicro(h.wall)); h.persistent && wall > -resetWall {
		passed = min(passed, max(wall, sameBoot))
	}
	return passed
}
