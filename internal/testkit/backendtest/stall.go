package backendtest

import (
	"context"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Stallable wraps b so that [Stall] can delay its requests.
func Stallable(b driver.Backend) driver.Backend { return &slow{Backend: b} }

// A Delay delays the requests of one client. The zero value delays nothing.
type Delay struct {
	mu    sync.Mutex
	until time.Time // guarded by mu
}

// Stall delays all requests until d from now.
func (s *Delay) Stall(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(d)
}

func (s *Delay) left() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.until)
}

// Send calls request when the delay s is over, even if ctx is done and Send has returned by then. A
// paused server treats the requests in its socket buffer the same way.
func Send[T any](ctx context.Context, s *Delay, request func() (T, error)) (T, error) {
	delay := s.left()
	if delay <= 0 {
		return request()
	}
	var (
		answer T
		err    error
	)
	done := make(chan struct{})
	go func() {
		time.Sleep(delay)
		answer, err = request()
		close(done)
	}()
	select {
	case <-done:
		return answer, err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// A slow backend delays Acquire and Release while it is stalled.
type slow struct {
	driver.Backend
	delay Delay
}

// Stall is drivertest.Store.Stall for a backend from Stallable.
func Stall(b driver.Backend, d time.Duration) { b.(*slow).delay.Stall(d) }

// Release implements driver.Backend. It blocks until the stall is over, and ignores its context.
func (s *slow) Release(ctx context.Context, c driver.Claim) error {
	time.Sleep(s.delay.left())
	return s.Backend.Release(ctx, c)
}

// Acquire implements driver.Backend.
func (s *slow) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return Send(ctx, &s.delay, func() (driver.Grant, error) { return s.Backend.Acquire(ctx, c) })
}
