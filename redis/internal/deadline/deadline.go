// Package deadline lets a caller stop waiting for a client library call that ignores its context.
package deadline

import (
	"context"
	"time"
)

// Await runs call on a new goroutine, and returns its result. If ctx is done first, Await waits for
// a further grace(ctx), and then returns the context's cause. The call continues in the background,
// and its result is passed to discard, if that is not nil.
func Await[T any](ctx context.Context, grace func(context.Context) time.Duration, call func() T, discard func(T)) (result T, err error) {
	done := make(chan T, 1)
	go func() { done <- call() }()
	select {
	case result = <-done:
		return result, nil
	case <-ctx.Done():
	}
	select {
	case result = <-done:
		return result, nil
	case <-time.After(grace(ctx)):
	}
	if discard != nil {
		go func() { discard(<-done) }()
	}
	return result, context.Cause(ctx)
}

// NoGrace makes [Await] return as soon as its context is done.
func NoGrace(context.Context) time.Duration { return 0 }
