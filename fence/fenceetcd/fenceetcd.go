// Package fenceetcd guards data in etcd. A single transaction checks the fencing token, records
// it, and writes the data.
//
//	guard := fenceetcd.New(client, nil)
//	...
//	err = fence.Do(ctx, guard, "invoice/42", func(ctx context.Context) error {
//		fenceetcd.Queue(ctx, clientv3.OpPut("invoice/42", "paid"))
//		return nil
//	})
//
// If you have a transaction with your own conditions, add the result of [Guard.Check] to it. The
// locks may be in any store.
package fenceetcd

import (
	"context"
	"fmt"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// Options configure a [Guard]. The zero value means the defaults.
type Options struct {
	// Prefix is prepended to the keys in which the guard records tokens. Such a key consists of Prefix,
	// "%pawl/mark/" and the resource name. All writers of a resource must use the same prefix.
	Prefix string
}

// A Guard protects the data in one etcd cluster. It stores each resource's highest tokens (its
// [fence.Mark]) in the same cluster, in a key without a lease, so they are as durable as the data.
type Guard struct {
	kv     clientv3.KV
	prefix string
}

// New returns a guard for the data in kv, which is usually a *clientv3.Client. It does no I/O,
// and panics if kv is nil. A nil o means the defaults.
func New(kv clientv3.KV, o *Options) *Guard {
	if kv == nil {
		panic("fenceetcd: the client is nil")
	}
	g := &Guard{kv: kv}
	if o != nil {
		g.prefix = strings.Clone(o.Prefix)
	}
	return g
}

// Do implements [fence.Guard]. It checks token against the resource's recorded tokens, and calls
// write, which queues its changes with [Queue]. Do then sends the changes in one transaction, on
// the condition that the recorded tokens are unchanged. If they have changed, Do checks token
// again, and either resends the same changes or rejects the token.
//
// If write fails or panics, nothing is sent. If the transaction returns an error, it is unknown whether
// it was applied, unless the server explicitly rejected it, for example for having too many operations.
//
// A proxy or the etcd client may resend the transaction. The changes may then be applied twice,
// but never after a write with a higher token. If such a write lands between the two copies, Do
// reports a stale token even though the first copy was applied.
func (g *Guard) Do(ctx context.Context, resource string, token pawl.Token, write func(ctx context.Context) error) error {
	inner, err := fence.Enter(ctx, g, resource, token)
	if err != nil {
		return err
	}
	c, err := g.read(ctx, resource, token)
	if err != nil {
		return err
	}
	q := new(queue)
	if err := write(context.WithValue(inner, queueKey{}, q)); err != nil {
		return err
	}
	ops := q.close()
	for {
		if ctx.Err() != nil { // the lease may have been lost while write ran
			return context.Cause(ctx)
		}
		// The read in the Else branch also makes the transaction linearizable, even if it has nothing
		// to write.
		resp, err := g.kv.Txn(ctx).If(c.If...).Then(append(c.Then, ops...)...).Else(clientv3.OpGet(g.key(resource))).Commit()
		switch {
		case err != nil:
			return fmt.Errorf("fenceetcd: write to %q: %w", resource, err)
		case resp.Succeeded:
			return nil
		}
		// Another writer has changed the recorded tokens since we read them. Check our token against
		// the new ones, and retry. Each retry means that another writer has succeeded, so this is no
		// livelock.
		if c, err = g.compare(resource, token, (*clientv3.GetResponse)(resp.Responses[0].GetResponseRange())); err != nil {
			return err
		}
	}
}

// Queue adds operations to the transaction of a [Guard.Do] call. Pass the context that Do gave to the
// write function. Queue sends nothing itself, so use [Guard.Check] instead if your write is conditional
// on data that it has read, or needs the transaction's response. Queue is safe for concurrent use.
//
// Queue panics if it is called outside Do, or after the write function has returned, because the
// operations would be lost.
func Queue(ctx context.Context, ops ...clientv3.Op) {
	q, ok := ctx.Value(queueKey{}).(*queue)
	if !ok {
		panic("fenceetcd: Queue was called outside of Do")
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		panic("fenceetcd: Queue was called after the write function returned")
	}
	q.ops = append(q.ops, ops...)
}

type queueKey struct{}

// A queue collects the operations that one write function passes to [Queue].
type queue struct {
	mu     sync.Mutex
	closed bool          // guarded by mu
	ops    []clientv3.Op // guarded by mu
}

func (q *queue) close() []clientv3.Op {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	return q.ops
}
