package storetest

import (
	"context"
	"errors"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// Try calls TryAcquire, and retries it after a timeout.
func Try(ctx context.Context, l *pawl.Lock) (*pawl.Lease, error) { return answer(ctx, l.TryAcquire) }

// Release releases lease, and retries after a timeout.
func Release(ctx context.Context, lease *pawl.Lease) error {
	return polltest.Answer(ctx, func() error { return lease.Release(ctx) })
}

// Do is like [pawl.Lock.Do], but retries the acquire and the release after a timeout.
func Do(ctx context.Context, l *pawl.Lock, f func(context.Context, *pawl.Lease) error) error {
	lease, err := answer(ctx, l.Acquire)
	if err != nil {
		return err
	}
	return errors.Join(f(lease.Context(ctx), lease), Release(ctx, lease))
}

func answer(ctx context.Context, acquire func(context.Context) (*pawl.Lease, error)) (*pawl.Lease, error) {
	return polltest.Value(ctx, polltest.Answer, acquire)
}
