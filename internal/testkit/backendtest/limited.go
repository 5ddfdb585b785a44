package backendtest

import (
	"context"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Limited backend states a number of concurrent attempts. It delays its attempts, whatever
// their context says, and counts them.
type Limited struct {
	Faulty
	BatchesByKey bool
	limit        int

	mu                            sync.Mutex
	takes                         map[string]time.Duration // guarded by mu, like the counts
	running, peak, sent, released int
}

// NewLimited returns b with a limit, and with attempts that take d.
func NewLimited(b driver.Backend, limit int, d time.Duration) *Limited {
	return &Limited{Faulty: Faulty{Backend: b}, limit: limit, takes: map[string]time.Duration{"": d}}
}

// TakesFor sets how long the next attempts for key take. The empty key stands for all others.
func (l *Limited) TakesFor(key string, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.takes[key] = d
}

// Peak returns the most attempts that were under way at once.
func (l *Limited) Peak() int { return l.add(&l.peak, 0) }

// Sent returns how many attempts have begun.
func (l *Limited) Sent() int { return l.add(&l.sent, 0) }

// Released returns how many releases and withdrawals have begun.
func (l *Limited) Released() int { return l.add(&l.released, 0) }

func (l *Limited) add(count *int, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	*count += n
	return *count
}

// Traits implements driver.Backend.
func (l *Limited) Traits() driver.Traits {
	t := l.Backend.Traits()
	t.ConcurrentAttempts, t.BatchesByKey, t.Punctual = l.limit, l.BatchesByKey, false
	return t
}

// Acquire implements driver.Backend.
func (l *Limited) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	l.mu.Lock()
	l.sent++
	l.running++
	l.peak = max(l.peak, l.running)
	d, ok := l.takes[c.Key]
	if !ok {
		d = l.takes[""]
	}
	l.mu.Unlock()
	defer l.add(&l.running, -1)
	time.Sleep(d)
	return l.Faulty.Acquire(ctx, c)
}

// Release implements driver.Backend.
func (l *Limited) Release(ctx context.Context, c driver.Claim) error {
	l.add(&l.released, 1)
	return l.Faulty.Release(ctx, c)
}
