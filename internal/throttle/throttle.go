// Package throttle lets a store tell package record that the server limits the writes to one object.
// That only changes when a client writes next.
package throttle

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
)

// ErrFound is the answer to a write that was not sent, because the store has just found such a limit.
// The requests of that write begin again.
var ErrFound = fmt.Errorf("%w: the server limits the writes to one object", driver.ErrRefused)

type key struct{}

// Count returns a context on which [Note] raises n.
func Count(ctx context.Context, n *atomic.Int32) context.Context {
	return context.WithValue(ctx, key{}, n)
}

// Note tells that the server was too busy for the write of ctx, and has then served a read.
func Note(ctx context.Context) {
	if n, ok := ctx.Value(key{}).(*atomic.Int32); ok {
		n.Add(1)
	}
}
