package backendtest

import (
	"context"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Serial backend handles one request at a time, as Redis does. A request takes its time even if
// its sender has given up, so an overload leaves a backlog.
type Serial struct {
	Faulty
	Attempts, Withdrawals int // the limits in its traits

	mu        sync.Mutex
	busyUntil time.Time // guarded by mu
}

// NewSerial returns b with acquires, renewals and releases that take cost.
func NewSerial(b driver.Backend, cost time.Duration) *Serial {
	s := &Serial{Faulty: Faulty{Backend: b}}
	s.Before = only([]Op{Acquire, Renew, Release}, func(ctx context.Context, _ Op) error {
		select {
		case <-time.After(s.Occupy(cost)):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return s
}

// Occupy adds d to the backlog, and returns how long the backlog is now.
func (s *Serial) Occupy(d time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	backlog := max(0, time.Until(s.busyUntil)) + d
	s.busyUntil = time.Now().Add(backlog)
	return backlog
}

// Traits implements driver.Backend.
func (s *Serial) Traits() driver.Traits {
	t := s.Backend.Traits()
	t.ConcurrentAttempts, t.ConcurrentWithdrawals = s.Attempts, s.Withdrawals
	return t
}
