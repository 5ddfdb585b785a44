package ballot

import "time"

// A Clock estimates how far a node's clock is ahead of ours. The estimate has a lower and an upper
// bound, because the node may have read its clock at any time between the request and the response.
// The zero value has no estimate.
type Clock struct {
	known       bool
	lo, hi      time.Duration // bounds on the node's clock minus ours, as of the last observation
	at          time.Duration // when that observation was made
	barredUntil time.Duration // the node's votes don't count until this time
}

// A node's clock counts as stepped if its offset from ours changed by more than stepBound, plus the
// drift that rateBound allows.
const (
	stepBound = 250 * time.Millisecond
	rateBound = 100 // the allowed drift is 1/rateBound of the elapsed time
)

// Observe updates the estimate from one response. The argument now is the node's time in that
// response, and sent and came are the local times at which the request was sent and the response
// arrived. Observe reports whether the node's clock was stepped since its last response, and
// roughly by how much.
//
// After a step, the node's votes are ignored for the duration bar, which should be the longest TTL.
func (c *Clock) Observe(now time.Time, sent, came, bar time.Duration) (by time.Duration, stepped bool) {
	if now.IsZero() {
		return 0, false
	}

	wall := time.Duration(now.UnixNano())
	lo, hi := wall-came, wall-sent
	if c.known {
		drift := max(0, came-c.at) / rateBound
		steppedForward := lo-c.hi > stepBound+drift
		steppedBack := c.lo-hi > stepBound+drift
		stepped = steppedForward || steppedBack

		// If the new bounds overlap the old ones, the offset is in the overlap.
		overlapLo, overlapHi := max(lo, c.lo-drift), min(hi, c.hi+drift)
		if !stepped && overlapLo <= overlapHi {
			lo, hi = overlapLo, overlapHi
		}
	}
	if stepped {
		c.barredUntil = came + bar // leases on the node may expire early
		by = (lo+hi)/2 - (c.lo+c.hi)/2
	}

	c.known = true
	c.lo, c.hi = lo, hi
	c.at = max(c.at, came)
	return by, stepped
}

// Pardon lets the node's votes count again. Call it if the apparent step was caused by our own
// clock stopping, as in a system suspend.
func (c *Clock) Pardon() { c.barredUntil = 0 }

// Barred reports whether, at the given time, the node's votes are still ignored because its clock
// was stepped.
func (c *Clock) Barred(now time.Duration) bool { return now < c.barredUntil }

// Ahead returns the lower and upper bounds on how far the node's clock is ahead of ours. It reports
// false if there is no estimate yet.
func (c *Clock) Ahead() (lo, hi time.Duration, known bool) { return c.lo, c.hi, c.known }
