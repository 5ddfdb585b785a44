// Package dice throws for the pauses by which those who compete get out of each
// other's way. A simulation that has to be repeated brings dice of its own: they
// travel in the context, so that neither options nor variables are needed.
package dice

import (
	"context"
	"math/rand/v2"
)

type key struct{}

// With returns a context under which throw decides, any number at a time. It is
// called concurrently.
func With(ctx context.Context, throw func() uint64) context.Context {
	return context.WithValue(ctx, key{}, throw)
}

// N returns a random number from 0 to n-1. It panics if n is not positive.
func N[Int ~int64](ctx context.Context, n Int) Int {
	if n <= 0 {
		panic("dice: n must be positive")
	}
	if throw, ok := ctx.Value(key{}).(func() uint64); ok {
		return Int(throw() % uint64(n))
	}
	return rand.N(n)
}
