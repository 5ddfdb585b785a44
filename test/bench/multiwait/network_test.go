package multiwait

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A network delays each request by a round trip, within 10 %, and by 20 µs on a server with one thread.
type network struct {
	rtt       time.Duration
	requests  atomic.Int64
	mu        sync.Mutex
	busyUntil time.Time
}

func jitter(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

func (n *network) call(f func()) {
	n.requests.Add(1)
	time.Sleep(jitter(n.rtt / 2))
	n.mu.Lock()
	f()
	if now := time.Now(); n.busyUntil.Before(now) {
		n.busyUntil = now
	}
	n.busyUntil = n.busyUntil.Add(20 * time.Microsecond)
	queued := time.Until(n.busyUntil)
	n.mu.Unlock()
	time.Sleep(queued + jitter(n.rtt/2))
}

// A distant is a store like Redis, behind a network.
type distant struct {
	driver.Backend
	*network
}

func (b distant) Traits() driver.Traits {
	t := b.Backend.Traits()
	t.Punctual = true
	t.SingleRoundTrip = true
	return t
}

func (b distant) Acquire(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	b.call(func() { g, err = b.Backend.Acquire(ctx, c) })
	return g, err
}

func (b distant) Release(ctx context.Context, c driver.Claim) (err error) {
	b.call(func() { err = b.Backend.Release(ctx, c) })
	return err
}

func (b distant) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	err := b.Backend.Wait(ctx, c, h)
	if err == nil {
		time.Sleep(jitter(b.rtt / 2))
	}
	return err
}
