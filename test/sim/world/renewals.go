package world

import (
	"context"

	"github.com/pawlock/pawl/driver"
)

// renewalCheck is a quorum whose renewals are checked for P8.
type renewalCheck struct {
	driver.Backend
	world *World
}

func (b renewalCheck) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Acquire(ctx, c)
	b.world.mu.Lock()
	defer b.world.mu.Unlock()
	b.world.granted = max(b.world.granted, g.Token)
	return g, err
}

func (b renewalCheck) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	w := b.world
	w.mu.Lock()
	granted := w.granted
	w.mu.Unlock()
	g, err := b.Backend.Renew(ctx, c)
	if err == nil && granted > c.Grant.Token && !w.cfg.Faults.Unguarded {
		w.violate(P8, "%s was renewed after the grant of %s", w.token(c.Grant.Token), w.token(granted))
	}
	return g, err
}
