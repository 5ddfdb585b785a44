package goredis_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fenceredis"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

// Redis 6.2 does not support script flags. On a server that may evict keys, the backend does not use
// the fast path.
func TestConformanceOfOtherVersions(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	for _, o := range []testserver.RedisOptions{
		{Version: "6.2", Args: strings.Fields("--hz 1 --lazyfree-lazy-expire yes --lazyfree-lazy-user-del yes --appendonly yes")},
		{Version: "8", Args: strings.Fields("--maxmemory 1gb --maxmemory-policy volatile-lru")},
	} {
		all.Go(func() {
			t.Run(o.Version, func(t *testing.T) {
				s := testserver.StartRedis(t, o)
				drivertest.Run(t, drivertest.Harness{New: func(t *testing.T) drivertest.Store {
					return drivertest.Store{Connect: func() driver.Backend { return newClient(t, s.Addr).Backend }}
				}})
			})
		})
	}
	all.Wait()
}

// A Redis 6.2 cluster has no sharded Pub/Sub, so its waiters poll.
func TestRedis6AsAClusterAndBehindSentinel(t *testing.T) {
	t.Parallel()
	six := testserver.RedisOptions{Version: "6.2"}
	for _, url := range []string{
		"redis+cluster://" + strings.Join(testserver.StartCluster(t, testserver.ClusterOptions{Node: six, Steady: true}).Addrs(), ","),
		"sentinel://" + testserver.StartSentinel(t, testserver.SentinelOptions{Server: six, Replicas: 1, Sentinels: 1, Steady: true}).Addrs()[0] + "/1?master_name=mymaster",
	} {
		connect := func() driver.Backend {
			b, err := storeurl.Open(url, adapter.Opener())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { b.Close() })
			return b
		}
		storetest.Crowd(t, 14, connect(), connect())
	}
}

func TestAGuardOnAServerThatEvicts(t *testing.T) {
	for _, version := range []string{"", "6.2"} {
		guardsWhileEvicting(t, testserver.StartRedis(t, testserver.RedisOptions{Version: version, Args: []string{"--maxmemory-policy", "allkeys-lru"}}))
	}
}

func guardsWhileEvicting(t *testing.T, s *testserver.Redis) {
	guard := fenceredis.New(adapter.NewNode(newClient(t, s.Addr).rdb))
	write := func(n uint64) error {
		return guard.Do(t.Context(), "r", pawl.Token{Key: "k", Number: n}, func(ctx context.Context) error {
			fenceredis.Queue(ctx, []string{"r"}, "SET", "r", n)
			return nil
		})
	}
	if first, late := write(8), write(7); first != nil || !errors.As(late, new(*fence.StaleError)) || s.Do("GET", "r") != "8" {
		t.Errorf("got %v, %v and the value %v, want the late write refused", first, late, s.Do("GET", "r"))
	}
	s.Do("CONFIG", "SET", "maxmemory", "1")
	polltest.Until(t, "the mark is evicted", func() bool { return s.Do("DBSIZE") == int64(0) })
	s.Do("CONFIG", "SET", "maxmemory", "1gb")
	if err := write(7); !errors.Is(err, pawl.ErrUnsupported) || !strings.Contains(err.Error(), "maxmemory-policy") || s.Do("GET", "r") != nil {
		t.Errorf("a late write without a mark: got %v, want ErrUnsupported, the setting and no write", err)
	}
}

func TestDurabilityErrorsNameTheMissingCommandOrPermission(t *testing.T) {
	for _, test := range []struct {
		name       string
		args, word string
		kind       error
	}{
		{"WAIT is renamed", "--rename-command WAIT other", "no WAIT", driver.ErrUnsupported},
		{"WAIT is not permitted", "--user default on nopass ~* &* +@all -wait", "+wait", fs.ErrPermission},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields(test.args)})
			o := &redis.Options{Durability: redis.Durability{Replicas: 1}}
			storetest.Refused(t, nodesWith(t, []string{s.Addr}, o)[0].Backend, test.kind, test.word)
		})
	}
}

// A replica may lag behind, so its data must not be used to report a lock as lost or held.
func TestAReplicaOfRedis6DecidesNothing(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2"})
	c := newClient(t, s.Addr)
	c.must(t, c.mutex("old"))
	unseen := c.must(t, c.mutex("new"))
	s.Do("DEL", "lock:new")
	s.Do("LPUSH", "lock:list", "x")
	if _, err := c.Acquire(t.Context(), c.mutex("list")); !errors.As(err, new(*redis.TypeError)) {
		t.Errorf("a list in place of the lock: got %v, want a *TypeError", err)
	}
	s.Do("REPLICAOF", "127.0.0.1", testserver.FreePort(t))
	_, errAcquire := c.Acquire(t.Context(), c.mutex("old"))
	_, errRenew := c.Renew(t.Context(), unseen)
	for i, err := range []error{errAcquire, errRenew, c.Release(t.Context(), unseen)} {
		if !errors.Is(err, driver.ErrRefused) {
			t.Errorf("call %d: got %v, want ErrRefused", i, err)
		}
	}
}

func TestAFullRedis6RenewsAndReleases(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2"})
	c := newClient(t, s.Addr)
	share := c.mutex("shared")
	share.Capacity = 3
	held := []driver.Claim{c.must(t, share), c.must(t, c.mutex("k"))}
	s.Do("CONFIG", "SET", "maxmemory", "1")
	if _, err := c.Acquire(t.Context(), c.mutex("new")); !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire: got %v, want ErrRefused", err)
	}
	for _, claim := range held {
		if _, err := c.Renew(t.Context(), claim); err != nil {
			t.Errorf("Renew of %s: %v", claim.Key, err)
		}
		claim.Keep = time.Second
		c.release(t, claim)
	}
}
