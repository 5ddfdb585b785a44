package backendtest

import (
	"context"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// A Pooled backend has the limits of a SQL store: it takes 32 attempts at a time, and its requests share 8
// connections.
type Pooled struct{ Faulty }

// NewPooled returns b with renewals, releases and reads that occupy a connection for cost.
func NewPooled(b driver.Backend, cost time.Duration) *Pooled {
	connections := make(chan struct{}, 8)
	p := &Pooled{Faulty{Backend: b}}
	p.Before = only([]Op{Renew, Release, Inspect}, func(ctx context.Context, _ Op) error {
		select {
		case connections <- struct{}{}:
			defer func() { <-connections }()
			return workers.Sleep(ctx, cost)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return p
}

// Traits implements driver.Backend.
func (p *Pooled) Traits() driver.Traits {
	t := p.Backend.Traits()
	t.ConcurrentAttempts = 32
	return t
}
