package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A oneWriter wraps the backend for SQLite, where any write transaction blocks changes to all locks.
// An Acquire that is blocked by such a transaction reports that the key is held, and not that the
// store has failed.
//
// While the database file is locked, each request retries on its own, in this wrapper. If a request
// waited inside the wrapped backend instead, it would block the other requests for the same key past
// their deadlines.
type oneWriter struct{ driver.Backend }

// reportLockedKey is in the context of a request that wants to hear at once that the file is locked.
type reportLockedKey struct{}

// Acquire implements driver.Backend.
func (b oneWriter) Acquire(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	limit := timeLeft(ctx)
	if !c.Downgrade {
		limit = limit / 3 * 2 // give up early, so that the caller gets the HeldError before its deadline
	}
	busy, err := untilUnlocked(ctx, limit, func(ctx context.Context) (err error) {
		g, err = b.Backend.Acquire(ctx, c)
		return err
	})
	if busy && !c.Downgrade && ctx.Err() == nil {
		return driver.Grant{}, &driver.HeldError{Left: -1, Now: time.Now()}
	}
	return g, err
}

// Wait implements driver.Backend. If another connection keeps the SQLite file locked, Wait may
// return before the claim's turn has come.
func (b oneWriter) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	busy, err := untilUnlocked(ctx, timeLeft(ctx), func(ctx context.Context) error { return b.Backend.Wait(ctx, c, h) })
	if busy {
		return context.Cause(ctx)
	}
	return err
}

// Renew implements driver.Backend.
func (b oneWriter) Renew(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	_, err = untilUnlocked(ctx, timeLeft(ctx), func(ctx context.Context) (err error) {
		g, err = b.Backend.Renew(ctx, c)
		return err
	})
	return g, err
}

// Release implements driver.Backend.
func (b oneWriter) Release(ctx context.Context, c driver.Claim) error {
	_, err := untilUnlocked(ctx, timeLeft(ctx), func(ctx context.Context) error { return b.Backend.Release(ctx, c) })
	return err
}

// Revoke implements driver.Backend.
func (b oneWriter) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	_, err := untilUnlocked(ctx, timeLeft(ctx)/3*2, func(ctx context.Context) error { return b.Backend.Revoke(ctx, key, id, n) })
	return err
}

// Inspect implements driver.Backend. If the SQLite file stays locked, Inspect gives up before the
// deadline of ctx, so that its error reports the locked file instead of a timeout.
func (b oneWriter) Inspect(ctx context.Context, key string, q driver.Query) (s driver.State, err error) {
	_, err = untilUnlocked(ctx, timeLeft(ctx)/3*2, func(ctx context.Context) (err error) {
		s, err = b.Backend.Inspect(ctx, key, q)
		return err
	})
	return s, err
}

// untilUnlocked retries request while the database file is locked. It gives up, and returns true as
// busy, once the duration limit has passed or ctx is done. In that case nothing was written.
func untilUnlocked(ctx context.Context, limit time.Duration, request func(context.Context) error) (busy bool, err error) {
	start, reportLocked := time.Now(), context.WithValue(ctx, reportLockedKey{}, true)
	for try := 0; ; try++ {
		if err = request(reportLocked); !errors.Is(err, errFileLocked) {
			return false, err
		}
		if time.Since(start) >= limit {
			return true, err
		}
		if !backOff(ctx, try) {
			return true, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return patience
}
