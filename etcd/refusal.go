package etcd

import (
	"context"
	"errors"
	"io/fs"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// driver.ErrRefused tells the caller that a call had no effect. The caller relies on that: it does not
// withdraw its claim, and if the claim is missing later, it treats the lock as lost.
//
// But one call can send several requests, or the same request twice. An overloaded etcd may reject a
// later request after an earlier one took effect. The functions in this file report such a rejection
// as an unknown outcome instead of driver.ErrRefused.

// busy reports whether err is a temporary rejection, which the caller may retry.
func busy(err error) bool {
	return errors.Is(err, driver.ErrRefused) && !driver.Final(err) && !errors.Is(err, fs.ErrPermission)
}

// afterChange returns the error to report for a call that may already have changed the queue. A
// temporary rejection becomes an unknown outcome.
func afterChange(err error) error {
	if busy(err) {
		return retry.Unknown(err)
	}
	return err
}

// checkRefusal returns the error to report for a failed transaction that was meant to change key. If err
// is a temporary rejection, a duplicate of the transaction may still have taken effect. To find out,
// checkRefusal reads the key and calls shows(kvs), which reports whether the key has the change. If the
// key has it, or if the read fails, the outcome is reported as unknown.
func (b *backend) checkRefusal(ctx context.Context, err error, key string, shows func([]*mvccpb.KeyValue) bool) error {
	if !busy(err) {
		return err
	}
	if kvs, failed := b.get(ctx, key); failed != nil || shows(kvs) {
		return retry.Unknown(err)
	}
	return err
}

// get reads one etcd key. The result is empty if the key does not exist.
func (b *backend) get(ctx context.Context, key string) ([]*mvccpb.KeyValue, error) {
	got, err := ask(ctx, b, func(ctx context.Context, c connection) (*clientv3.GetResponse, error) {
		return c.Get(ctx, key)
	})
	if err != nil {
		return nil, err
	}
	return got.Kvs, nil
}
