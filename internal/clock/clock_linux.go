package clock

import (
	"math"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// A Machine is the default pawl.Clock. CLOCK_BOOTTIME counts suspensions of the machine.
// CLOCK_MONOTONIC, which Go's monotonic clock reads, does not. The difference grows by the
// length of each suspension.
//
// A Machine reads both clocks from the kernel, even in a testing/synctest bubble. A jump of the
// bubble's fake time therefore leaves their difference unchanged, and does not count as a
// suspension.
//
// The result is cached, because reading those clocks takes system calls, and an acquire reads the
// time several times. To notice a suspension cheaply, Slept watches the offset between the wall
// clock and the monotonic clock, which time.Now reads anyway. A suspension changes that offset, so
// the cached result is valid while the offset stays the same.
type Machine struct {
	start      time.Time     // when the clock was created
	base       time.Duration // CLOCK_BOOTTIME minus CLOCK_MONOTONIC at start
	slept      atomic.Int64  // the highest total suspend time measured so far, in nanoseconds
	wallOffset atomic.Int64  // the wall clock's offset from the monotonic clock at the last measurement
	measuredAt atomic.Int64  // time of the last measurement, in nanoseconds since start
}

const (
	clockMonotonic = 1
	clockBoottime  = 7

	// The two clocks can't be read at the same instant. A difference below readingGap is the time
	// between the two readings, not a suspension. Ignoring it is safe, because every lease is
	// shortened by more than that to allow for coarse clocks.
	readingGap = time.Millisecond

	// A cached measurement expires after readingLife of running time, even if the wall clock's
	// offset is unchanged. Somebody may have set the wall clock back by exactly the time for which
	// the machine was suspended.
	readingLife = 10 * time.Millisecond
)

// New returns a clock that has not slept yet.
func New() *Machine {
	c := &Machine{start: time.Now(), base: suspended()}
	c.wallOffset.Store(c.start.UnixNano())
	return c
}

// Now returns the current time.
func (*Machine) Now() time.Time { return time.Now() }

// Slept returns for how long the machine has been suspended since New.
func (c *Machine) Slept() time.Duration {
	now := time.Now()
	awake := now.Sub(c.start)
	wallOffset := now.UnixNano() - int64(awake)

	offsetUnchanged := time.Duration(wallOffset-c.wallOffset.Load()).Abs() < readingGap // a suspension would have changed it
	if offsetUnchanged && awake-time.Duration(c.measuredAt.Load()) < readingLife {
		return time.Duration(c.slept.Load())
	}

	// The total only increases, even if several goroutines measure at the same time.
	measured := int64(suspended() - c.base)
	for known := c.slept.Load(); measured >= known+int64(readingGap); known = c.slept.Load() {
		c.slept.CompareAndSwap(known, measured)
	}

	c.wallOffset.Store(wallOffset) // after c.slept, so that a goroutine that sees the new offset also sees the new total
	c.measuredAt.Store(int64(awake))
	return time.Duration(c.slept.Load())
}

// suspended returns CLOCK_BOOTTIME minus CLOCK_MONOTONIC. It reads the monotonic clock first, so a
// pause between the two readings can only increase the difference. The smallest of several samples
// is therefore the most accurate.
func suspended() time.Duration {
	least := time.Duration(math.MaxInt64)
	for range 5 {
		mono := kernelClock(clockMonotonic)
		least = min(least, kernelClock(clockBoottime)-mono)
	}
	return least
}

// kernelClock reads the clock with the given ID through clock_gettime. It ignores errors, because
// every Linux that Go supports has both CLOCK_MONOTONIC and CLOCK_BOOTTIME.
func kernelClock(id uintptr) time.Duration {
	var ts syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano())
}
