//go:build !linux

package clock

import (
	"sync"
	"time"
)

// A Machine is the default pawl.Clock. Outside Linux, Go's monotonic clock may stop during a
// suspension, and the standard library has no portable way to read a clock that does not. So it
// assumes a suspension whenever the wall clock gains more than a second on the monotonic clock.
// Setting the wall clock forward looks the same, and may expire a lease early, but never late.
type Machine struct {
	mu    sync.Mutex
	last  time.Time     // guarded by mu
	total time.Duration // guarded by mu
}

const wallJump = time.Second

// New returns a clock that has not slept yet.
func New() *Machine { return &Machine{last: time.Now()} }

// Now returns the current time.
func (*Machine) Now() time.Time { return time.Now() }

// Slept returns for how long the machine has been suspended since New.
func (c *Machine) Slept() time.Duration {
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
