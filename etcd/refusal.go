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

// A refusal tells the caller that nothing was done. Then it withdraws no claim, and takes a claim
// that is gone for a lost one. But a busy etcd may refuse only the last request of a call, or only
// the second copy of a request.

// busy reports whether err is a refusal after which the caller may try again.
func busy(err error) bool {
	return errors.Is(err, driver.ErrRefused) && !driver.Final(err) && !errors.Is(err, fs.ErrPermission)
}

// afterChange returns the error of a call that may have changed the line.
func afterChange(err error) error {
	if busy(err) {
		return retry.Unknown(err)
	}
	return err
}

// checkRefusal returns the error of a transaction that changes key. A refusal is an unknown outcome
// if the key shows that change, or if it can't be read.
func (b *backend) checkRefusal(ctx context.Context, err error, key string, shows func([]*mvccpb.KeyValue) bool) error {
	if !busy(err) {
		return err
	}
	if kvs, failed := b.get(ctx, key); failed != nil || shows(kvs) {
		return retry.Unknown(err)
	}
	return err
}

// get reads one key, if it is there.
func (b *backend) get(ctx context.Context, key string) ([]*mvccpb.KeyValue, error) {
	got, err := ask(ctx, b, func(ctx context.Context, c connection) (*clientv3.GetResponse, error) {
		return c.Get(ctx, key)
	})
	if err != nil {
		return nil, err
	}
	return got.Kvs, nil
}
