package claims

import (
	"context"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A resendingBackend repeats a request once if its connection was closed: see [retry.Disconnected].
type resendingBackend struct{ driver.Backend }

// Acquire implements driver.Backend.
func (b resendingBackend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return retry.ChangeIfDisconnected(ctx, func() (driver.Grant, error) { return b.Backend.Acquire(ctx, c) })
}

// Renew implements driver.Backend.
func (b resendingBackend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return retry.IfDisconnected(ctx, func() (driver.Grant, error) { return b.Backend.Renew(ctx, c) })
}

// Release implements driver.Backend.
func (b resendingBackend) Release(ctx context.Context, c driver.Claim) error {
	_, err := retry.ChangeIfDisconnected(ctx, func() (struct{}, error) { return struct{}{}, b.Backend.Release(ctx, c) })
	return err
}

// Inspect implements driver.Backend.
func (b resendingBackend) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	return retry.IfDisconnected(ctx, func() (driver.State, error) { return b.Backend.Inspect(ctx, key, q) })
}
