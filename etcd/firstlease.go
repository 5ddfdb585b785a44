package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// firstLease returns the lease on which this backend first puts the claim whose key ends with id.
// All its attempts use that lease, so a withdrawal can end it, and then their late puts fail.
//
// Another backend may have a copy of the same Acquire, and revokes its first lease if that copy
// fails. The revocation can come late, or twice. So no two backends have the same first lease.
func (b *backend) firstLease(id clientv3.LeaseID) clientv3.LeaseID { return max(id^b.salt, 1) }

// lease makes the first lease of the claim, unless this attempt has one already.
func (a *attempt) lease(ctx context.Context) (clientv3.LeaseID, time.Duration, error) {
	if a.over.has(a.id) {
		return 0, 0, &driver.LostError{Reason: driver.Expired}
	}
	lease := a.firstLease(a.id)
	if a.leased && a.ttl > 0 {
		return lease, a.ttl, nil // this attempt made it just now
	}
	a.used.add(a.id)
	ttl, there, err := a.named(ctx, lease, seconds(a.claim.TTL))
	a.leased, a.ttl, a.made = true, ttl, a.made || err == nil && !there
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		err = errChanged // it was there, and ended before it was renewed
	}
	return lease, ttl, err
}

// alone reports whether the first lease was asked for only once, and this attempt has made it.
// Only then may a holder rely on it. Otherwise a revocation of it may be under way, or a frozen
// leader may know it: see Renew. Then the attempt reads the line, and moves the claim to a new lease.
func (a *attempt) alone() bool { return a.made && a.used.count(a.id) == 1 }

// A leaseCounts remembers how often each of the last few claims was added.
type leaseCounts struct{ memo[int] }

func (c *leaseCounts) add(id clientv3.LeaseID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, _ := c.recent.Get(id)
	c.recent.Set(id, n+1)
}

func (c *leaseCounts) count(id clientv3.LeaseID) int {
	n, _ := c.get(id)
	return n
}
