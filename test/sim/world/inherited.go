package world

import (
	"context"

	"github.com/pawlock/pawl/driver"
)

// callKey finds the time at which a call began in its context. That time identifies the call.
type callKey struct{}

// inheritanceCount is a store that counts [Report].Inherited.
type inheritanceCount struct {
	driver.Backend
	world *World
}

func (b inheritanceCount) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	w := b.world
	first, _ := w.callers.LoadOrStore(c.ID, ctx.Value(callKey{}))
	g, err := b.Backend.Acquire(ctx, c)
	if err == nil && first != ctx.Value(callKey{}) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.report.Inherited++
	}
	return g, err
}
