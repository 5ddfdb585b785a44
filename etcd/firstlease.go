package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// A firstLease is the one on which a backend first puts the key of a claim. Its attempts share
// that lease, so a withdrawal can end it, and then their late puts fail.
//
// Its ID is random. Another backend may have a copy of the same Acquire, and revokes its own first
// lease if that copy fails. Such a revocation can come late, or twice.
type firstLease struct {
	id     clientv3.LeaseID // NoLease if the claim has none here
	asked  int              // how often attempts have asked for it
	unsure bool             // an attempt has failed, and a put of it may still arrive
}

// lease makes the first lease of the claim, unless this attempt has one already.
func (a *attempt) lease(ctx context.Context) (clientv3.LeaseID, time.Duration, error) {
	if a.over.has(a.id) {
		return 0, 0, &driver.LostError{Reason: driver.Expired}
	}
	if a.ttl > 0 {
		return a.first, a.ttl, nil // this attempt made it just now
	}
	if a.alone() { // its put was beaten, and a new lease costs less than a move
		a.dropLease(ctx)
	}
	a.first = a.firsts.change(a.id, func(f *firstLease) {
		if f.asked++; f.id == clientv3.NoLease {
			f.id = drawLease()
		}
	}).id
	ttl, there, err := a.named(ctx, a.first, seconds(a.claim.TTL))
	a.ttl, a.made = ttl, err == nil && !there
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		err = errChanged // it was there, and ended before it was renewed
	}
	return a.first, ttl, err
}

// alone reports whether the first lease was asked for only once, and this attempt has made it.
// Only then may a holder rely on it. Otherwise a revocation of it may be under way, or a frozen
// leader may know it: see Renew. Then the attempt reads the line, and moves the claim to a new lease.
func (a *attempt) alone() bool {
	f, _ := a.firsts.get(a.id)
	return a.made && f.id == a.first && f.asked == 1
}

// dropLease ends the first lease, which this attempt has made and does not need.
func (a *attempt) dropLease(ctx context.Context) {
	a.discard(ctx, a.first)
	a.firsts.change(a.id, func(f *firstLease) {
		if f.id == a.first && f.asked == 1 {
			*f = firstLease{}
		}
	})
	a.made, a.ttl = false, 0
}

// failed cleans up after an attempt that has ended with err, and not with a grant. It returns
// the error for the caller, who must withdraw a claim that the store may still have.
func (a *attempt) failed(ctx context.Context, err error) error {
	switch held := errors.Is(err, driver.ErrHeld); {
	case a.first == clientv3.NoLease, held && a.claim.Queue:
	case a.made && (held || errors.Is(err, driver.ErrRefused)):
		a.tidy(ctx, a.first)
	default: // the lease may bear the grant of another attempt, or one whose answer was lost
		a.firsts.change(a.id, func(f *firstLease) { f.unsure = f.unsure || f.id == a.first })
	}
	if !a.put {
		return err
	}
	return a.checkRefusal(ctx, err, a.key, func(kvs []*mvccpb.KeyValue) bool { return len(kvs) > 0 })
}
