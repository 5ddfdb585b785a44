package drivertest

import (
	"sync"
	"time"
)

const (
	maxRunning = 23 // limits the connections to the store
	maxAwake   = 4  // limits the load, so that a slow machine makes the suite slow and not red
)

// An admission decides when the next check begins on the real clock. A check is awake unless it
// waits for time to pass, or for a waiter.
//
// A check that wakes up goes on at once, even if maxAwake others are awake. If it had to wait, its
// short claims would end meanwhile, and it would check less.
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

// fallAsleep makes room for another check. Only the goroutine of a check may call it.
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

// sleep lets d pass for the whole check. One of several goroutines calls Store.Sleep instead.
func (s *stage) sleep(d time.Duration) {
	defer s.admission.fallAsleep()()
	s.store.Sleep(d)
}
