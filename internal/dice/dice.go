// Package dice provides the random numbers for backoff jitter, which keeps competing clients from
// retrying together. A simulation that must be repeatable supplies its own source. That source is
// passed in the context, so that neither options nor global variables are needed.
package dice

import (
	"context"
	"math/rand/v2"
)

type key struct{}

// With returns a context in which [N] gets its random numbers from the function throw. That function
// may return any number, and must be safe for concurrent use.
func With(ctx context.Context, throw func() uint64) context.Context {
	return context.WithValue(ctx, key{}, throw)
}

// N returns a random number from 0 to n-1, using the source that [With] has put into ctx, if any. It
// panics if n is not positive.
func N[Int ~int64](ctx context.Context, n Int) Int {
	if n <= 0 {
		panic("dice: n must be positive")
	}
	if throw, ok := ctx.Value(key{}).(func() uint64); ok {
		return Int(throw() % uint64(n))
	}
	return rand.N(n)
}
