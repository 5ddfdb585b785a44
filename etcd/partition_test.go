package etcd_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestALeaderIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	for name, current := range map[string]bool{"current release": true, "old release": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cutOffLeader(t, current)
		})
	}
}

func cutOffLeader(t *testing.T, current bool) {
	peers := new(testserver.Peers)
	members := testserver.StartEtcd(t, testserver.EtcdOptions{Members: 3, Current: current, Peers: peers})
	open := func() driver.Backend { return etcd.New(connect(t, addrs(members)...), nil) }
	lease := mustAcquire(t, newClient(t, open(), time.Minute).Mutex("k"))
	next := acquireLater(t, newClient(t, open(), time.Minute).Mutex("k"))
	var leader int
	polltest.Until(t, "a member leads", func() bool {
		leader = slices.IndexFunc(members, func(m *testserver.Etcd) bool { return isLeader(t, m) })
		return leader >= 0
	})
	peers.CutOff(leader)

	ids := driver.NewIdentity("t")
	cycle := func(b driver.Backend, key string) (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		c := claim(ids)
		c.Key, c.Queue = key, false
		if c.Grant, err = b.Acquire(ctx, c); err != nil {
			return err
		}
		return b.Release(ctx, c)
	}
	minority := etcd.New(connect(t, members[leader].Addr), nil)
	for _, key := range []string{"k", "free"} {
		if err := cycle(minority, key); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("%q on the cut-off member: got %v, want an outage", key, err)
		}
	}

	// This backend sends no hedged requests, so a cycle fails if the cut-off member keeps a request.
	unhedged := etcd.Patient(open())
	polltest.UntilNil(t, "twenty cycles in a row", func() (err error) {
		for i := 0; i < 20 && err == nil; i++ {
			err = cycle(unhedged, testserver.Unique())
		}
		return err
	})

	if err := polltest.Answer(t.Context(), func() error { return lease.Renew(t.Context()) }); err != nil {
		t.Fatal(err)
	}
	holdsFor(t, lease, next, time.Second)
	mustRelease(t, lease)
	if second, ok := <-next; ok && second.Token().Number <= lease.Token().Number {
		t.Errorf("token: got %d after %d", second.Token().Number, lease.Token().Number)
	}
}
