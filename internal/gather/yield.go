package gather

import (
	"sync/atomic"
	"time"
)

const (
	slowYield  = 10 * time.Millisecond // a time slice of Go's scheduler
	yieldPause = time.Second
)

// A yielder lets runnable goroutines add their requests before a sender takes a batch. The callers
// of one batch wake together, and without a yield the first of them would get a batch to itself.
//
// If other work saturates the CPUs, a yield waits for whole time slices, and delays renewals.
// A slow yield therefore turns yielding off for a while.
type yielder struct {
	lastSlow atomic.Pointer[time.Time]
}

// yield calls gosched, unless a recent call was slow.
func (y *yielder) yield(gosched func()) {
	began := time.Now()
	if last := y.lastSlow.Load(); last != nil && began.Sub(*last) < yieldPause {
		return
	}
	gosched()
	if time.Since(began) > slowYield {
		y.lastSlow.Store(new(time.Now()))
	}
}
