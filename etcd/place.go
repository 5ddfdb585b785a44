package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// readAhead is read without the claims behind c, if c still waits in its place. They can't hold,
// and when it is the turn of c they are nearly the whole queue.
func (b *backend) readAhead(ctx context.Context, c driver.Claim) (*line, error) {
	if place, ok := b.places.get(leaseID(c.Key, c.ID)); ok {
		resp, err := b.query(ctx, b.lineOps(c.Key, c.ID, clientv3.WithMaxCreateRev(place))...)
		if err != nil {
			return nil, err
		}
		l := b.lineOf(c.Key, c.ID, resp)
		if own := l.find(c.ID); own != nil && !own.Held {
			return l, nil
		}
	}
	return b.read(ctx, c.Key, c.ID)
}

// readOwn is read without the other claims, if c is there. Otherwise they may tell why it is not.
func (b *backend) readOwn(ctx context.Context, c driver.Claim) (*line, error) {
	ops := b.lineOps(c.Key, c.ID)
	ops[0] = clientv3.OpGet(b.names.claim(c.Key, c.ID))
	resp, err := b.query(ctx, ops...)
	if err != nil {
		return nil, err
	}
	if l := b.lineOf(c.Key, c.ID, resp); l.find(c.ID) != nil || c.Grant.Token == 0 {
		return l, nil
	}
	return b.read(ctx, c.Key, c.ID)
}
