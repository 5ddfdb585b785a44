package faulttest

import (
	"context"

	"github.com/pawlock/pawl/driver"
)

// InProcess wraps a backend that uses no network, so that its calls pass through the injector. Such a
// call can fail before or after it takes effect, and can be delayed, as on a slow disk. It is never
// duplicated.
func InProcess(b driver.Backend, in *Injector) driver.Backend { return inProcess{b, in} }

type inProcess struct {
	driver.Backend
	injector *Injector
}

func (b inProcess) send(ctx context.Context, name string, do func(context.Context) (driver.Grant, error)) (driver.Grant, error) {
	deadline, bounded := ctx.Deadline()
	return Send(ctx, b.injector, Request[driver.Grant]{Name: name, inProcess: true, Do: func(ctx context.Context) (driver.Grant, error) {
		if bounded { // a delayed call keeps its caller's deadline
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		return do(ctx)
	}})
}

// Acquire implements driver.Backend.
func (b inProcess) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.send(ctx, "acquire", func(ctx context.Context) (driver.Grant, error) { return b.Backend.Acquire(ctx, c) })
}

// Renew implements driver.Backend.
func (b inProcess) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.send(ctx, "renew", func(ctx context.Context) (driver.Grant, error) { return b.Backend.Renew(ctx, c) })
}

// Release implements driver.Backend.
func (b inProcess) Release(ctx context.Context, c driver.Claim) error {
	_, err := b.send(ctx, "release", func(ctx context.Context) (driver.Grant, error) { return driver.Grant{}, b.Backend.Release(ctx, c) })
	return err
}

// Revoke implements driver.Backend.
func (b inProcess) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	_, err := b.send(ctx, "revoke", func(ctx context.Context) (driver.Grant, error) {
		return driver.Grant{}, b.Backend.Revoke(ctx, key, id, n)
	})
	return err
}

// Wait implements driver.Backend. If the injector drops the wake-up, Wait blocks until ctx is done.
func (b inProcess) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	stream := b.injector.Stream()
	err := b.Backend.Wait(ctx, c, h)
	if err == nil && ctx.Err() == nil && stream.Copies("wake") == 0 {
		<-ctx.Done()
		return ctx.Err()
	}
	return err
}
