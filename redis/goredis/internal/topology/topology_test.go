package topology_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// A client that picks its server among the reachable ones, such as a Ring, could get a second lock of
// the same name on another server. A wrapper that hides the client's type might do the same.
func TestAClientThatChoosesItsServerIsRefused(t *testing.T) {
	t.Parallel()
	ring := goredis.NewRing(&goredis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:2"}})
	defer ring.Close()
	for _, rdb := range []goredis.UniversalClient{
		ring,
		struct{ *goredis.Ring }{ring},
		struct{ goredis.UniversalClient }{ring},
		new(goredis.MultiDBClient),
	} {
		for _, o := range []*redis.Options{nil, {Durability: redis.Durability{Replicas: 1}}} {
			b, err := redis.New(adapter.NewNode(rdb), o)
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			_, err = b.Acquire(t.Context(), driver.Claim{Key: "k", ID: driver.NewIdentity("t").Next(), Weight: 1, Capacity: 1, TTL: time.Minute})
			if !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "ClusterClient") {
				t.Errorf("Acquire through a %T: got %v, want ErrUnsupported and what to use instead", rdb, err)
			}
			for _, err := range b.List(t.Context(), "") {
				if !errors.Is(err, driver.ErrUnsupported) {
					t.Errorf("List through a %T: got %v, want ErrUnsupported", rdb, err)
				}
			}
		}
		if _, err := adapter.Probe(rdb)(t.Context(), "config"); !errors.Is(err, driver.ErrUnsupported) {
			t.Errorf("Probe of a %T: got %v, want ErrUnsupported", rdb, err)
		}
	}
}

// A struct that embeds a client is treated like that client. For a cluster, this means that List finds
// the locks on all masters.
func TestAnEmbeddedClientIsKnown(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	one := goredis.NewClient(&goredis.Options{Addr: server.Addr})
	many := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs()})
	for _, rdb := range []goredis.UniversalClient{struct{ *goredis.Client }{one}, struct{ *goredis.ClusterClient }{many}} {
		defer rdb.Close()
		c, err := pawl.New(adapter.New(rdb), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		const locks = 30
		for i := range locks {
			if _, err := c.Mutex(fmt.Sprint("k", i)).Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		listed := make(map[string]bool)
		for h, err := range c.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			listed[h.Key] = true
		}
		if len(listed) != locks {
			t.Errorf("List through a %T: got %d locks, want %d", rdb, len(listed), locks)
		}
	}
}
