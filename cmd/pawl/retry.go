package main

import (
	"context"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
)

// retryUntilAnswered retries f until the store responds, or storeerror.FirstResponseTimeout has
// passed. It must be safe to call f more than once.
func retryUntilAnswered[T any](f func(context.Context) (T, error)) (T, error) {
	return retryUntilAnsweredIf(f, func(error) bool { return true })
}

// retryUntilAnsweredIf is retryUntilAnswered for a request that is safe to repeat only after some errors.
func retryUntilAnsweredIf[T any](f func(context.Context) (T, error), safe func(error) bool) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		g, err := callUntilDone(ctx, f)
		if err == nil || classify(err) != exitUnreachable || !safe(err) || ctx.Err() != nil {
			return g, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return g, err
		}
	}
}

// callUntilDone calls f, and returns as soon as ctx is done, even if f ignores ctx.
func callUntilDone[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		v, err := f(ctx)
		answers <- answer{v, err}
	}()
	select {
	case a := <-answers:
		return a.value, a.err
	case <-ctx.Done():
		return answer{}.value, ctx.Err()
	}
}
