package nats

import (
	"context"
	"errors"

	"github.com/pawlock/pawl/driver"
)

// errNoBucket is the answer to a request that may not make the bucket.
var errNoBucket = errors.New("NATS has no bucket named pawl")

// mayCreate is the key of a context value: true if the request may make the bucket.
type mayCreate struct{}

// A backend lets only Acquire make the bucket. To the other calls a missing one is an empty one.
type backend struct{ driver.Backend }

// Acquire implements driver.Backend.
func (b backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Acquire(context.WithValue(ctx, mayCreate{}, !c.Downgrade), c)
	return g, lost(err)
}

// Renew implements driver.Backend.
func (b backend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	g, err := b.Backend.Renew(ctx, c)
	return g, lost(err)
}

// Release implements driver.Backend.
func (b backend) Release(ctx context.Context, c driver.Claim) error {
	err := b.Backend.Release(ctx, c)
	if errors.Is(err, errNoBucket) && c.Grant.Token == 0 {
		return nil
	}
	return lost(err)
}

// Revoke implements driver.Backend.
func (b backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	return lost(b.Backend.Revoke(ctx, key, id, n))
}

// Inspect implements driver.Backend.
func (b backend) Inspect(ctx context.Context, key string, limit int) (driver.State, error) {
	s, err := b.Backend.Inspect(ctx, key, limit)
	if errors.Is(err, errNoBucket) {
		return driver.State{}, nil
	}
	return s, err
}

func lost(err error) error {
	if errors.Is(err, errNoBucket) {
		return &driver.LostError{Reason: driver.Deleted}
	}
	return err
}
