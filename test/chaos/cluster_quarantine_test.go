package chaos_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

const (
	taggedPrefix = "lock:{a}:" // its slot is on the last of three masters
	taggedTTL    = time.Second // also the URL's quarantine
)

// Each way in which a cluster loses a lock starts one quarantine for all keys, which outlasts the
// lost lease. Another shard's failover starts none.
func TestAQuarantineKeepsOneHolderOnACluster(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true})
	master, slot := c.Master(taggedPrefix), c.Slot(taggedPrefix)
	replica, otherMaster, seed := c.Replica(master), c.Nodes[0], c.Nodes[1]
	holder, rival := openTagged(t, seed), openTagged(t, seed)
	holder.waitsOnce("the first use", "first", master)

	c.Promote(c.Replica(otherMaster), "TAKEOVER")
	rival.doesNotWait("another shard's failover")

	// lose holds a key through a fault, after which the server next has the slot, but not the lock.
	lose := func(fault string, next *testserver.Redis, strike func()) {
		t.Helper()
		held, _ := holder.acquire(fault)
		strike()
		polltest.UntilNil(t, "the slot is served after "+fault, func() error {
			n, err := next.Try("EXISTS", taggedPrefix+fault, "pawl.fence:"+taggedPrefix+fault)
			if err == nil && n != int64(0) {
				t.Fatalf("%s: got %v of the lock's keys, want them lost", fault, n)
			}
			return err
		})
		got := rival.waitsOnce(fault, fault, next)
		if after := got.Now.Sub(held.Now); after < held.TTL || got.Token <= held.Token {
			t.Errorf("%s: got token %d after %v, want one above %d after the lease of %v", fault, got.Token, after, held.Token, held.TTL)
		}
		holder.doesNotWait(fault)
	}
	lose("a flush", master, func() { master.Do("FLUSHALL") })

	// The replica gets the marker, and then stops replicating.
	polltest.Until(t, "the replica has the marker", func() bool {
		return len(replica.Do("KEYS", "pawl.node:*").([]any)) == 1
	})
	replica.Do("CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong")
	replica.Do("CLIENT", "KILL", "TYPE", "master")
	lose("a failover", replica, func() {
		master.Kill()
		c.Promote(replica, "TAKEOVER")
	})

	lose("an empty restart", replica, func() {
		replica.Kill()
		replica.Start()
	})

	c.BeginMove(slot, replica, seed)
	c.EndMove(slot, replica, seed)
	rival.waitsOnce("a move of the slot", "moved", seed)
}

// A taggedClient uses a Cluster URL with a hash tag and a quarantine.
type taggedClient struct {
	t       *testing.T
	backend driver.Backend
	ids     *driver.Identity
}

func openTagged(t *testing.T, seed *testserver.Redis) taggedClient {
	b, err := storeurl.Open("redis+cluster://"+seed.Addr+"?prefix="+taggedPrefix+"&quarantine="+taggedTTL.String(), adapter.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return taggedClient{t, b, driver.NewIdentity("test")}
}

// waitsOnce acquires key, and checks that master imposes a quarantine on it, but not on later keys.
func (c taggedClient) waitsOnce(event, key string, master *testserver.Redis) driver.Grant {
	c.t.Helper()
	asked := time.Now()
	g, _ := c.acquire(key)
	if waited := g.Now.Sub(asked); waited < taggedTTL {
		c.t.Fatalf("%s: got a grant after %v, want a quarantine of at least %v", event, waited, taggedTTL)
	}
	marker, _ := master.Do("GET", "pawl.node:"+taggedPrefix).(string)
	if run, _, _ := strings.Cut(marker, " "); !strings.Contains(master.Do("INFO", "server").(string), "run_id:"+run+"\r\n") {
		c.t.Fatalf("%s: got the marker %q, want one with the master's run ID", event, marker)
	}
	c.doesNotWait(event)
	return g
}

func (c taggedClient) doesNotWait(event string) {
	c.t.Helper()
	for range 8 {
		if _, waited := c.acquire(testserver.Unique()); waited {
			c.t.Fatalf("%s: got a quarantine for another key, want none", event)
		}
	}
}

// acquire tries until key is granted, and reports whether it has met a quarantine.
func (c taggedClient) acquire(key string) (g driver.Grant, waited bool) {
	c.t.Helper()
	polltest.UntilNil(c.t, "a grant of "+key, func() (err error) {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience)
		defer cancel()
		g, err = c.backend.Acquire(ctx, driver.Claim{Key: key, ID: c.ids.Next(), Weight: 1, Capacity: 1, TTL: taggedTTL})
		waited = waited || errors.As(err, new(*redis.QuarantineError))
		return err
	})
	return g, waited
}
