package world

import (
	"context"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// renewalCheck is a quorum whose renewals are checked for P8, and whose grants are noted for P9.
type renewalCheck struct {
	driver.Backend
	world *World
}

func (b renewalCheck) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Acquire(ctx, c)
	if err == nil {
		attempt := strings.Fields(g.Ref)[2]
		b.world.unreleased.Store(c.ID, c.ID+"~"+attempt)
	}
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

func (b renewalCheck) Release(ctx context.Context, c driver.Claim) error {
	b.world.unreleased.Delete(c.ID)
	return b.Backend.Release(ctx, c)
}

// checkFreed looks for P9 when a client sends a release of nonce to a server.
func (w *World) checkFreed(nonce, server string) {
	id, _, _ := strings.Cut(nonce, "~")
	if granted, _ := w.unreleased.Load(id); granted == nonce {
		w.violate(P9, "%s is freed at %s, although its holder has not released it", w.short(nonce), server)
	}
}
