package main

import (
	"context"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/internal/workers"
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
		r, _ := workers.Ask(ctx, new(workers.Workers), storeerror.FirstResponseTimeout, f) // f may ignore ctx
		err := r.Err
		if err == nil || classify(err) != exitUnreachable || !safe(err) {
			return r.Value, err
		}
		if workers.Sleep(ctx, pause) != nil {
			return r.Value, err
		}
	}
}
