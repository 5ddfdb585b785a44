package zookeeper_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// All clients begin on the leader. Those that know the other servers move there, and keep their locks.
func TestALeaderIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	const ttl, session = 45 * time.Second, time.Minute
	peers := new(testserver.Peers)
	servers := ensemble(testserver.StartZooKeeperOn(t, peers, 3, "syncLimit=45")) // so that a pause of the machine causes no election
	leader := servers.find(t, "leader")
	holder, other := servers.station(t, ttl, session, leader), servers.station(t, ttl, session, leader)
	stranded := ensemble{leader}.station(t, ttl, session, nil)
	lease, err := holder.client.Mutex("held").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	peers.CutOff(slices.Index(servers, leader))
	cut := time.Now()

	for _, key := range []string{"held", "free"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, err := stranded.client.Mutex(key).TryAcquire(ctx); err == nil || errors.Is(err, pawl.ErrHeld) {
			t.Errorf("%q on the cut-off server: got %v, want an outage", key, err)
		}
		cancel()
	}
	polltest.Until(t, "a renewal", func() bool {
		if err := lease.Check(0); err != nil {
			t.Fatal(err)
		}
		return lease.Deadline().After(cut.Add(ttl))
	})
	t.Logf("renewed %v after the cut", time.Since(cut))
	if err := other.try(t, "held"); !errors.Is(err, pawl.ErrHeld) {
		t.Fatalf("the other client: got %v, want ErrHeld", err)
	}
	if err := storetest.Release(t.Context(), lease); err != nil {
		t.Fatal(err)
	}
	next, err := other.client.Mutex("held").Acquire(t.Context())
	if err != nil || next.Token().Number <= lease.Token().Number {
		t.Errorf("the next holder: got %v, %v, want a token above %d", next, err, lease.Token().Number)
	}
}
