package drivertest

import (
	"sync"
	"time"
)

const (
	maxRunning = 23 // limits the connections to the store
	maxAwake   = 4  // limits the load, so that the suite slows down on a slow machine instead of failing
)

// An admission limits how many checks run concurrently on the real clock. A check is awake, or
// active, unless it is sleeping or blocked until a background acquire is granted (see waiter.by).
//
// A check that wakes up continues immediately, even if maxAwake others are awake. If it had to
// wait, its short-lived claims would expire in the meantime, and it would check less.
type admission struct {
	mu              sync.Mutex
	changed         *sync.Cond
	running, asleep int // guarded by mu
}

func newAdmission() *admission {
	a := new(admission)
	a.changed = sync.NewCond(&a.mu)
	return a
}

// begin waits until there is room for one more check.
func (a *admission) begin() (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.running >= maxRunning || a.running-a.asleep >= maxAwake {
		a.changed.Wait()
	}
	a.running++
	return func() { a.add(&a.running, -1) }
}

// fallAsleep marks a check as sleeping, so that another can start. Only the check's main goroutine
// may call it.
func (a *admission) fallAsleep() (wake func()) {
	a.add(&a.asleep, 1)
	return func() { a.add(&a.asleep, -1) }
}

func (a *admission) add(count *int, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*count += n
	a.changed.Signal()
}

// sleep sleeps for d, and lets another check start in the meantime. Goroutines that a check has
// started must call Store.Sleep instead.
func (s *stage) sleep(d time.Duration) {
	defer s.admission.fallAsleep()()
	s.store.Sleep(d)
}
