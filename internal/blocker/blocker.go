// Package blocker asks a store what keeps a key besides its holders. The question travels in
// the context of Inspect, so it passes every wrapper of a backend, and costs others nothing.
package blocker

import (
	"context"

	"github.com/pawlock/pawl/driver"
)

type answerKey struct{}

// Find returns a sentence on what blocks key and how to end it, or "" if b knows of nothing.
func Find(ctx context.Context, b driver.Backend, key string) (string, error) {
	var answer string
	_, err := b.Inspect(context.WithValue(ctx, answerKey{}, &answer), key, 1)
	return answer, err
}

// Asked returns where a store puts its answer, or nil if ctx is not from [Find].
func Asked(ctx context.Context) *string {
	answer, _ := ctx.Value(answerKey{}).(*string)
	return answer
}
