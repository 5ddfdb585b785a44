package backendtest

import (
	"context"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Stallable returns b with requests that Stall can delay.
func Stallable(b driver.Backend) driver.Backend { return &slow{Backend: b} }

// A slow backend delays an Acquire, and delivers it even if its sender has gone. A paused
// server does the same with the requests in its socket.
type slow struct {
	driver.Backend
	mu    sync.Mutex
	until time.Time // guarded by mu
}

// Stall is drivertest.Store.Stall for a backend from Stallable.
func Stall(b driver.Backend, d time.Duration) {
	s := b.(*slow)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(d)
}

// Release implements driver.Backend. It comes back when the store does, whatever its
// context says.
func (s *slow) Release(ctx context.Context, c driver.Claim) error {
	s.mu.Lock()
	delay := time.Until(s.until)
	s.mu.Unlock()
	time.Sleep(delay)
	return s.Backend.Release(ctx, c)
}

// Acquire implements driver.Backend.
func (s *slow) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	s.mu.Lock()
	delay := time.Until(s.until)
	s.mu.Unlock()
	if delay <= 0 {
		return s.Backend.Acquire(ctx, c)
	}
	type answer struct {
		driver.Grant
		error
	}
	arrived := make(chan answer, 1)
	go func() {
		time.Sleep(delay)
		g, err := s.Backend.Acquire(ctx, c)
		arrived <- answer{g, err}
	}()
	select {
	case a := <-arrived:
		return a.Grant, a.error
	case <-ctx.Done():
		return driver.Grant{}, ctx.Err()
	}
}
