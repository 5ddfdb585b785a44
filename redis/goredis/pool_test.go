package goredis_test

import (
	"fmt"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/internal/wire"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
	"github.com/pawlock/pawl/storeurl"
)

// pooled returns a client whose pool is full of idle connections, and the wire that carries them.
func pooled(t *testing.T, o goredis.Options) (*goredis.Client, *wire.Wire) {
	rdb, w := overWire(t, newMiniredis(t), o)
	for range o.PoolSize {
		conn := rdb.Conn()
		defer conn.Close()
		if err := conn.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
	}
	return rdb, w
}

func TestALeaseOutlivesAPoolOfDeadConnections(t *testing.T) {
	for _, o := range []goredis.Options{
		{PoolSize: 1}, {PoolSize: 4, ContextTimeoutEnabled: true, MaxRetries: -1}, {PoolSize: 100}, {PoolSize: 100, PoolFIFO: true},
		{PoolSize: 20, ReadTimeout: -1}, {PoolSize: 20, ReadTimeout: -2, WriteTimeout: -2}, {PoolSize: 20, MaxActiveConns: 20},
	} {
		for _, ttl := range []time.Duration{time.Second, pawl.DefaultTTL} {
			t.Run(fmt.Sprintf("size=%d,fifo=%v,timeout=%d,max=%d,ttl=%v", o.PoolSize, o.PoolFIFO, o.ReadTimeout, o.MaxActiveConns, ttl), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					rdb, w := pooled(t, o)
					c := newLocks(t, adapter.New(rdb), &pawl.Options{TTL: ttl})
					lease := lockOf(t, c.Mutex("k"))
					w.Silence()
					time.Sleep(2 * ttl)
					if err := lease.Release(t.Context()); err != nil {
						t.Errorf("Release after two TTLs: got %v, want a lease that was kept", err)
					}
				})
			})
		}
	}
}

func TestASlowServerKeepsItsConnections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		rdb, w := pooled(t, goredis.Options{PoolSize: 10})
		lease := lockOf(t, newLocks(t, adapter.New(rdb), nil).Mutex("k"))
		w.Delay(wire.Replies, 1500*time.Millisecond)
		time.Sleep(2 * pawl.DefaultTTL)
		w.Heal()
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("Release: %v", err)
		}
		if s := rdb.PoolStats(); s.TotalConns != 10 || s.Misses != 10 {
			t.Errorf("got %d connections of %d that were made, want the first 10", s.TotalConns, s.Misses)
		}
	})
}

// The connections to the sentinel are dead too, and a new connection to the master has to wait for the
// sentinel.
func TestDeadConnectionsToSentinelAreDroppedTogether(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T, *testserver.Sentinel, *wire.Wire) (*goredis.Client, redis.Node){
		"URL": func(t *testing.T, s *testserver.Sentinel, w *wire.Wire) (*goredis.Client, redis.Node) {
			u, err := storeurl.Parse(fmt.Sprintf("redis+sentinel://%s/%s%s&pool_size=%d", s.Addrs()[0], s.Name, redistest.Unhurried, redistest.PoolSize), adapter.Opener())
			if err != nil {
				t.Fatal(err)
			}
			u.Dial = w.Dial
			c, err := adapter.DialNode(u)
			if err != nil {
				t.Fatal(err)
			}
			return c.Closer.(*goredis.Client), c.Node
		},
		"user": func(_ *testing.T, s *testserver.Sentinel, w *wire.Wire) (*goredis.Client, redis.Node) {
			rdb := goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: s.Name, SentinelAddrs: s.Addrs(), Dialer: w.Dial, PoolSize: redistest.PoolSize})
			return rdb, adapter.NewNode(rdb)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, w := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true}), new(wire.Wire)
			t.Cleanup(w.Close)
			rdb, node := connect(t, s, w)
			user := userOf(t, rdb.WithTimeout(patience)) // shares the pools of rdb, with a timeout that is long enough to fill them
			c := clientOn(t, node)
			held := c.mutex("k")
			held.TTL = time.Hour
			held = c.must(t, held)
			redistest.FillPool(t, s.Servers[0], user)
			w.Silence()
			redistest.RenewsSoon(t, c, held)
		})
	}
}
