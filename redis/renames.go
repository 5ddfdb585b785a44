package redis

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/gather"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// renames is what a backend knows of a hook on the user's client that renames keys, as with a prefix.
// All requests on a lock must pass that hook in the same way, or the lock is in two places:
//   - A batch may skip the hook, and has the context of only one caller.
//   - A hand-over sends no request, so the hook never sees the context of the next holder.
//   - The dedicated connection of a [Durability] may skip the hook.
//
// The script rights.lua returns the lock's name as it has arrived.
type renames struct {
	seen       *atomic.Bool // a key has been renamed. It is never reset
	compared   atomic.Bool  // rights.lua has responded at least once
	connAgrees atomic.Bool  // a dedicated connection renames keys as the node does
}

// returnName is the argument that asks rights.lua for the lock's name.
const returnName = 1

// compare notes the name of a lock as the backend has sent it, and as the server has received it.
func (r *renames) compare(sent, received string) {
	if received != sent {
		r.seen.Store(true)
	}
	r.compared.Store(true)
}

// contextFor keeps the first check out of a batch, where it could miss the hook.
func (r *renames) contextFor(ctx context.Context, s *script) context.Context {
	isCheck := s == rightsScript || s == greetScript
	if isCheck && !r.compared.Load() {
		return gather.WithoutBatch(ctx)
	}
	return ctx
}

var errSkipsHook = fmt.Errorf("%w: a hook on the Redis client renames pawl's keys, but the requests of a Durability skip it, so a lock could have two holders: "+
	"pass a client without that hook, and set Options.Prefix (see docs/stores/redis.md#hooks-that-prefix-keys)", driver.ErrUnsupported)

// checkConnRenames returns an error if the node renames keys, and conn does not do the same.
func (b *backend) checkConnRenames(ctx context.Context, conn Evaluator, k keys) error {
	if !b.renames.seen.Load() || b.renames.connAgrees.Load() {
		return nil
	}
	onNode, err := b.receivedName(ctx, b.node, k)
	if err != nil {
		return failure.Refused(err)
	}
	onConn, err := b.receivedName(ctx, conn, k)
	if err != nil {
		return failure.Refused(err)
	}
	if onConn != onNode {
		return failure.Refused(errSkipsHook)
	}
	b.renames.connAgrees.Store(onNode != k.lock) // the hook may rename only in some contexts
	return nil
}

// receivedName returns the name under which the lock of k reaches the server through on.
func (b *backend) receivedName(ctx context.Context, on Evaluator, k keys) (string, error) {
	r, err := b.runOn(ctx, on, rightsScript, k, returnName)
	if err != nil {
		return "", err
	}
	for r.more() && !r.atList() {
		r.int()
	}
	name := r.list().string()
	return name, r.err
}
