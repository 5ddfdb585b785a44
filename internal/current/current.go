// Package current asks a store for a state that is not from a replica. The demand travels in
// the context of Inspect, so it passes every wrapper of a backend.
package current

import "context"

type requiredKey struct{}

// Require returns a context with which Inspect refuses an answer that it knows may be old.
func Require(ctx context.Context) context.Context {
	return context.WithValue(ctx, requiredKey{}, true)
}

// Required reports whether ctx is from [Require].
func Required(ctx context.Context) bool { return ctx.Value(requiredKey{}) != nil }
