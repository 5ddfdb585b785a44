package world

import (
	"context"
	"time"

	"github.com/pawlock/pawl/driver"
)

// unhurried wraps a backend so that a call returns slightly after its context is done, when the core
// has already stopped waiting for it. If both happened at the same instant, the scheduler would decide
// which one the core sees first, and the run would not be reproducible.
type unhurried struct {
	driver.Backend
	client *Client
}

func (b unhurried) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	defer b.linger(ctx)
	deadline, _ := ctx.Deadline()
	late, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(b.moment()))
	defer cancel()
	return b.Backend.Acquire(tardy{late, deadline}, c)
}

// tardy is a context that is cancelled slightly later than the deadline that it reports.
type tardy struct {
	context.Context
	deadline time.Time
}

func (t tardy) Deadline() (time.Time, bool) { return t.deadline, true }

func (b unhurried) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	defer b.linger(ctx)
	return b.Backend.Wait(ctx, c, h)
}

func (b unhurried) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	defer b.linger(ctx)
	return b.Backend.Renew(ctx, c)
}

func (b unhurried) Release(ctx context.Context, c driver.Claim) error {
	defer b.linger(ctx)
	return b.Backend.Release(ctx, c)
}

func (b unhurried) linger(ctx context.Context) {
	if d, ok := ctx.Deadline(); ctx.Err() != nil || ok && time.Until(d) <= 0 {
		time.Sleep(b.moment())
	}
}

func (b unhurried) moment() time.Duration {
	return b.client.world.luck(b.client.name, "lingers").apart()
}
