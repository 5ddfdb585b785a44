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

// driver.ErrRefused tells the caller that nothing was done. The caller then does not withdraw its
// claim, and treats a missing claim as lost. But an overloaded etcd may reject only the last of a
// call's requests, or only the duplicate of a request, after an earlier one took effect. The functions
// in this file report such a rejection as an unknown outcome.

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

// checkRefusal returns the error to report for a failed transaction that changes key. After a
// temporary rejection it reads the key. If that read fails, or the function shows finds the change in
// the result, the outcome is reported as unknown.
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
