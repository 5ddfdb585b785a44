//go:build !linux

package pawl

import (
	"sync"
	"time"
)

// A realClock is the default [Clock]. Outside Linux, Go's monotonic clock may stop during a
// suspension, and the standard library has no portable way to read a clock that does not. So it
// assumes a suspension whenever the wall clock gains more than a second on the monotonic clock.
// Setting the wall clock forward looks the same, and may expire a lease early, but never late.
type realClock struct {
	mu    sync.Mutex
	last  time.Time     // guarded by mu
	total time.Duration // guarded by mu
}

const wallJump = time.Second

func newRealClock() *realClock { return &realClock{last: time.Now()} }

func (*realClock) Now() time.Time { return time.Now() }

func (c *realClock) Slept() time.Duration {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := now.Round(0).Sub(c.last.Round(0))
	ahead := wall - now.Sub(c.last)
	if ahead > wallJump {
		c.total += ahead
	}
	c.last = now
	return c.total
}
