// Package fenceetcd guards what is in etcd: the check of the token, its memory and the
// write are one transaction.
//
//	guard := fenceetcd.New(client, nil)
//	...
//	err = fence.Do(ctx, guard, "invoice/42", func(ctx context.Context) error {
//		fenceetcd.Queue(ctx, clientv3.OpPut("invoice/42", "paid"))
//		return nil
//	})
//
// If you have a transaction with your own conditions, add the result of [Check] to it.
// The locks may be in any store. If they are in the same etcd, there is a condition that
// needs no mark: Held, of package etcd.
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

// Options say where the marks are. The zero value is sound.
type Options struct {
	// Prefix stands before the keys of all marks, which go on with %pawl/mark/ and
	// the name of the resource. All who write to a resource have to agree on it.
	Prefix string
}

// A Guard guards what is in one etcd. Its marks are keys of the same etcd, on no lease,
// and as durable as the data.
type Guard struct {
	kv     clientv3.KV
	prefix string
}

// New returns a guard of what is in the etcd of kv, which is a client, say. It does no
// I/O. A nil kv panics; nil options mean the defaults.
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

// Do implements [fence.Guard]. It reads the mark, and calls write, which queues its
// changes with [Queue]. Then Do sends them in one transaction, on the condition that the
// mark is still the same. If another token has been remembered meanwhile, Do compares
// again. Either it sends the same changes once more, or it returns that the token is
// stale.
//
// If write fails, or panics, nothing is sent. An error of the transaction leaves open
// whether it was made, unless the server says that it was not, of one with too many
// operations say.
//
// A proxy or the client of etcd may repeat the transaction. Then the changes may be made twice,
// but never after those of a greater token. If such a token comes between the copies, Do returns
// that the token is stale, although the first copy was made.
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
		if ctx.Err() != nil { // the lease, maybe, during write
			return context.Cause(ctx)
		}
		// The read makes the transaction linearizable, even if it has nothing to write.
		resp, err := g.kv.Txn(ctx).If(c.If...).Then(append(c.Then, ops...)...).Else(clientv3.OpGet(g.key(resource))).Commit()
		switch {
		case err != nil:
			return fmt.Errorf("fenceetcd: write to %q: %w", resource, err)
		case resp.Succeeded:
			return nil
		}
		// Another writer has raised the mark, so that one makes progress.
		if c, err = g.compare(resource, token, (*clientv3.GetResponse)(resp.Responses[0].GetResponseRange())); err != nil {
			return err
		}
	}
}

// Queue adds operations to the write of the [Guard.Do] that ctx is inside of. It sends
// nothing, and so a write that depends on what it has read, or on its answer, is made
// with [Check] instead. It may be called concurrently.
//
// Outside of a Do, or when its write has ended, Queue panics: the operations would be
// lost.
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

// A queue has the operations of one write.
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
