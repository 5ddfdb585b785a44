package pawl

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// A realClock is the default [Clock]. CLOCK_BOOTTIME counts suspensions of the machine.
// CLOCK_MONOTONIC, which Go's monotonic clock reads, does not. The difference grows by the
// length of each suspension.
//
// The clock reads both from the kernel, even in a synctest bubble. There the difference
// stays the same while the time of the bubble jumps.
//
// Reading them takes system calls, and a lock reads the clock several times. But a
// suspension also moves the wall clock against the monotonic clock, and time.Now reads
// both anyway. As long as the distance between those two is the same, the clock uses its
// last reading again.
type realClock struct {
	start time.Time     // when the clock was made
	base  time.Duration // the difference then
	last  atomic.Int64  // the most that was ever read, in nanoseconds
	wall  atomic.Int64  // how far the wall clock was ahead of the monotonic one when it was read
	read  atomic.Int64  // when that was, in nanoseconds since start
}

const (
	clockMonotonic = 1
	clockBoottime  = 7

	// The two clocks can't be read at the same instant. A difference below readingGap is
	// the time between the two readings, not a suspension. Every lease gives away more
	// than that for coarse clocks.
	readingGap = time.Millisecond

	// After this time awake the clock asks the kernel again, whatever the wall clock
	// says. Somebody may have set the wall clock back by exactly the time that the
	// machine slept.
	readingLife = 10 * time.Millisecond
)

func newRealClock() *realClock {
	c := &realClock{start: time.Now(), base: suspended()}
	c.wall.Store(c.start.UnixNano())
	return c
}

func (*realClock) Now() time.Time { return time.Now() }

func (c *realClock) Slept() time.Duration {
	now := time.Now()
	awake := now.Sub(c.start)
	wall := now.UnixNano() - int64(awake)
	moved := time.Duration(wall - c.wall.Load())
	if moved.Abs() < readingGap && awake-time.Duration(c.read.Load()) < readingLife {
		return time.Duration(c.last.Load())
	}
	slept := int64(suspended() - c.base)
	for last := c.last.Load(); slept >= last+int64(readingGap); last = c.last.Load() {
		c.last.CompareAndSwap(last, slept)
	}
	c.wall.Store(wall) // after last: a goroutine that finds the wall clock unchanged also finds the new total
	c.read.Store(int64(awake))
	return time.Duration(c.last.Load())
}

// suspended returns the difference of the kernel's clocks. It reads the monotonic clock
// first, so a pause between the two readings makes the difference greater, never smaller.
// The smallest of several is the one that was interrupted least.
func suspended() time.Duration {
	least := never
	for range 5 {
		mono := kernelClock(clockMonotonic)
		least = min(least, kernelClock(clockBoottime)-mono)
	}
	return least
}

// kernelClock reads a clock by system call. Every Linux that Go supports has both clocks.
func kernelClock(id uintptr) time.Duration {
	var ts syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano())
}
