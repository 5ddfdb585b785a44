package world

import (
	"sync"
	"time"
)

// A clock is the clock of a simulated process. It may run slightly fast or slow, and stands still
// while the process is paused.
type clock struct {
	start time.Time
	rate  float64 // the drift as a fraction, positive if the clock is fast

	mu          sync.Mutex
	from, until time.Duration // the start and end of the last pause; guarded by mu
	lag         time.Duration // paused time that the clock has not counted; guarded by mu
	back        time.Duration // how far the WallClock mutant has set it back; guarded by mu
}

// Now implements pawl.Clock.
func (c *clock) Now() time.Time {
	t := time.Since(c.start)
	c.mu.Lock()
	defer c.mu.Unlock()
	if t < c.until {
		t = c.from
	}
	t -= c.lag + c.back
	return c.start.Add(t + time.Duration(float64(t)*c.rate))
}

// Slept implements pawl.Clock.
func (c *clock) Slept() time.Duration { return 0 }

// truth returns the true time at which the clock shows t.
func (c *clock) truth(t time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(float64(t.Sub(c.start))/(1+c.rate)) + c.lag
}

// stop pauses the process for d, starting at now. It returns false if the process is already paused.
// If blind is set, the clock does not count the pause.
func (c *clock) stop(now, d time.Duration, blind bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now < c.until {
		return false
	}
	c.from, c.until = now, now+d
	if blind {
		c.lag += d
		c.from += d
	}
	return true
}

// setBack moves the clock backwards, which never happens to a monotonic clock.
func (c *clock) setBack(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.back += d
}

// stopped returns the time at which the current or last pause ends.
func (c *clock) stopped() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.until
}
