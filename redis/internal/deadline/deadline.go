// Package deadline lets a caller leave a call of a client library that ignores its context.
package deadline

import (
	"context"
	"time"
)

// Await runs call on a goroutine of its own, and returns its result. If ctx ends first, Await waits
// for as long as grace says then, and returns the cause of ctx. Call goes on, and its result goes
// to discard, unless that is nil.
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

// NoGrace lets the caller of [Await] leave as soon as its context ends.
func NoGrace(context.Context) time.Duration { return 0 }
