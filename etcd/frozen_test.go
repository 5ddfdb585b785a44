package etcd

import (
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

// dial returns a client of the members, which ends with the test.
func dial(t testing.TB, addrs ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// When a leader that was frozen wakes, it ends all leases that it knew. So each attempt
// makes a lease of its own. A claim must not hang on the lease of an earlier attempt, even
// if that lease is still there.
func TestNobodyHoldsByTheLeaseOfAnAttemptBefore(t *testing.T) {
	t.Parallel()
	client := dial(t, testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr)
	b, ids := New(client, nil).(*backend), driver.NewIdentity("t")
	for name, before := range map[string]func(c driver.Claim) error{
		"its lease was made, and nobody heard": func(c driver.Claim) error {
			_, _, err := New(client, nil).(*backend).grant(t.Context(), leaseID(c.Key, c.ID), 60)
			return err
		},
		"its lease was made here, and ended": func(c driver.Claim) error {
			if _, _, err := (&attempt{backend: b, claim: c, id: leaseID(c.Key, c.ID)}).lease(t.Context()); err != nil {
				return err
			}
			return b.revoke(t.Context(), leaseID(c.Key, c.ID))
		},
	} {
		c := driver.Claim{Key: name, ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 20 * time.Second}
		if err := before(c); err != nil {
			t.Fatal(err)
		}
		g, err := b.Acquire(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		l, err := b.read(t.Context(), c.Key, c.ID)
		if err != nil {
			t.Fatal(err)
		}
		own := l.find(c.ID)
		if own == nil || own.lease == leaseID(c.Key, c.ID) || own.lease != parseRef(g.Ref).lease {
			t.Errorf("%s: held by %+v, want another lease than that, the one of the grant %+v", name, own, g)
		}
		if g.TTL != c.TTL || g.Token != own.token() {
			t.Errorf("%s: got %+v, want a TTL of %v and the token in the store", name, g, c.TTL)
		}
		b.Close() // waits for the old lease
		if ttl, err := client.TimeToLive(t.Context(), leaseID(c.Key, c.ID)); err != nil || ttl.TTL > 0 {
			t.Errorf("%s: the lease of before: got %+v, %v, want that it has ended", name, ttl, err)
		}
		c.Grant = g
		if _, err := b.Renew(t.Context(), c); err != nil {
			t.Errorf("%s: Renew: %v", name, err)
		}
		if err := b.Release(t.Context(), c); err != nil {
			t.Errorf("%s: Release: %v", name, err)
		}
		if _, err := b.Acquire(t.Context(), c); !errors.Is(err, driver.ErrLost) {
			t.Errorf("%s: Acquire after that: got %v, want ErrLost", name, err)
		}
	}
}
