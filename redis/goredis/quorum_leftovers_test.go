package goredis_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/quorum"
)

// Two of the five servers have a round trip of up to 100 ms, so most requests to them are still in
// flight when the others have decided. All lock keys must still be gone from every server long before
// the TTL.
func TestNoKeyIsLeftAfterTheRelease(t *testing.T) {
	t.Parallel()
	r := startRedlock(t, 5)
	addrs := r.addrs()
	var slow []*testserver.Proxy
	for i := range 2 {
		p := testserver.StartProxy(t, addrs[i])
		addrs[i] = p.Addr
		slow = append(slow, p)
	}
	q := quorumOf(t, nodesAt(t, addrs), &quorum.Options{Timeout: patience / 4, MaxTTL: time.Hour})
	ids := driver.NewIdentity("t")
	const locks = 50
	for i := range locks {
		if i > 0 { // no delay for the first lock, which needs several round trips to open the connections
			for _, p := range slow {
				p.Delay(testserver.Requests, rand.N(50*time.Millisecond))
				p.Delay(testserver.Replies, rand.N(50*time.Millisecond))
			}
			time.Sleep(20 * time.Millisecond)
		}
		c := driver.Claim{Key: fmt.Sprintf("k%d", i), ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
		g, err := q.Acquire(context.Background(), c)
		if err != nil {
			t.Fatal(err)
		}
		c.Grant = g
		if err := q.Release(context.Background(), c); err != nil {
			t.Fatal(err)
		}
	}
	left := func() (keys []string) {
		for _, s := range r.servers {
			rdb := goredis.NewClient(&goredis.Options{Addr: s.Addr})
			found, err := rdb.Keys(context.Background(), "lock:*").Result()
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, found...)
			rdb.Close()
		}
		return keys
	}
	for _, p := range slow {
		p.Heal()
	}
	time.Sleep(200 * time.Millisecond) // lets the last grants arrive
	polltest.Until(t, "no server has a key", func() bool { return len(left()) == 0 })
}
