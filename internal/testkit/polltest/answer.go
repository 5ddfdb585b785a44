package polltest

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Unanswered reports whether err says that a request timed out before the store gave a definite
// response.
func Unanswered(err error) bool {
	late := err != nil && strings.Contains(err.Error(), "the request's deadline had already passed") // a slow store had no time left to write
	// An SQL store aborts a request whose connection is silent while its other connections respond, as
	// can happen after a server pause.
	silent := err != nil && strings.Contains(err.Error(), "the connection stopped responding")
	return (late || silent || errors.Is(err, workers.ErrNoAnswer) || errors.Is(err, context.DeadlineExceeded)) &&
		!errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrLost) && !driver.Final(err)
}

// Answer returns the store's first response to call, whether that is a success or an error. The client
// times out after a few seconds, so Answer retries timeouts until ctx is done, for at most two
// minutes.
func Answer(ctx context.Context, call func() error) error {
	return repeat(ctx, call, Unanswered)
}

// Grant is like [Answer], for an attempt to acquire a key that should be available. An attempt that
// timed out may hold the key until its client has withdrawn it, so after a timeout Grant also retries
// ErrHeld.
func Grant(ctx context.Context, attempt func() error) error {
	doubt := false
	return repeat(ctx, attempt, func(err error) bool {
		doubt = doubt || Unanswered(err)
		return Unanswered(err) || doubt && errors.Is(err, driver.ErrHeld)
	})
}

// Value runs a call that also returns a value through ask, such as [Answer] or [Grant], and returns
// the last result.
func Value[T any](ctx context.Context, ask func(context.Context, func() error) error, call func(context.Context) (T, error)) (value T, err error) {
	err = ask(ctx, func() error {
		value, err = call(ctx)
		return err
	})
	return value, err
}

func repeat(ctx context.Context, call func() error, again func(error) bool) error {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if err := call(); !again(err) || ctx.Err() != nil || time.Since(began) > limit {
			return err
		}
	}
}
