// Package singleuse tells a store that the caller of a release never sends the ID of that claim
// again. The word travels in the context of Release, so it passes every wrapper of a backend.
package singleuse

import "context"

type promisedKey struct{}

// Promise returns a context with which Release may forget the ID within seconds.
func Promise(ctx context.Context) context.Context {
	return context.WithValue(ctx, promisedKey{}, true)
}

// Promised reports whether ctx is from [Promise].
func Promised(ctx context.Context) bool { return ctx.Value(promisedKey{}) != nil }
