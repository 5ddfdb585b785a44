package polltest

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Unanswered reports whether err says that the time of a request was over before the store
// had decided.
func Unanswered(err error) bool {
	late := err != nil && strings.Contains(err.Error(), "the request's deadline had already passed") // a slow store had no time left to write
	// An SQL store ends a request whose connection is silent while others answer, as after a pause of the server.
	silent := err != nil && strings.Contains(err.Error(), "the connection stopped responding")
	return (late || silent || errors.Is(err, workers.ErrNoAnswer) || errors.Is(err, context.DeadlineExceeded)) &&
		!errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrLost) && !driver.Final(err)
}

// Answer returns the store's first answer to call, right or wrong. The client waits only some
// seconds for one, so Answer calls again while there is none, until ctx ends or for two minutes.
func Answer(ctx context.Context, call func() error) error {
	return repeat(ctx, call, Unanswered)
}

// Grant is [Answer] for one attempt at a key that must have room. An attempt without an answer
// may hold the key until its client has withdrawn it. Only after such a one ErrHeld is not final.
func Grant(ctx context.Context, attempt func() error) error {
	doubt := false
	return repeat(ctx, attempt, func(err error) bool {
		doubt = doubt || Unanswered(err)
		return Unanswered(err) || doubt && errors.Is(err, driver.ErrHeld)
	})
}

// Value is for a call that also returns a value. It makes the call by way of ask, such as [Answer]
// or [Grant], and returns the last outcome.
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
