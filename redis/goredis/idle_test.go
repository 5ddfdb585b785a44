package goredis_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/inflight"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

func TestIdleConnectionsWereClosed(t *testing.T) {
	t.Parallel()
	redistest.ClosedPool(t, with(goredis.Options{PoolSize: redistest.PoolSize, ReadTimeout: patience}))
}

func TestIdleConnectionsWereClosedWithSentinel(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Steady: true})
	afterIdle(t, slices.Concat(s.Servers, s.Sentinels), func(b *redistest.Balancer) goredis.UniversalClient {
		return goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: s.Name, SentinelAddrs: s.Addrs(), Dialer: b.Dial})
	})
}

func TestIdleConnectionsWereClosedInACluster(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{})
	afterIdle(t, c.Nodes, func(b *redistest.Balancer) goredis.UniversalClient {
		return goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: c.Addrs(), Dialer: b.Dial, PoolSize: redistest.PoolSize})
	})
}

func afterIdle(t *testing.T, servers []*testserver.Redis, connect func(*redistest.Balancer) goredis.UniversalClient) {
	balancer := redistest.NewBalancer(t, servers...)
	rdb, other := connect(balancer), connect(redistest.NewBalancer(t, servers...))
	t.Cleanup(func() { other.Close() })
	user := userOf(t, rdb)
	storetest.AfterIdle(t, adapter.New(rdb), adapter.New(other), inflight.PingWait, func(t *testing.T) {
		for _, key := range []string{"a", "b", "c"} { // one for each of three masters
			user.OpenConnections(t, key)
		}
		balancer.CloseIdle()
	})
}

func TestOnlyItsUserClosesASentinelClient(t *testing.T) {
	rdb := goredis.NewFailoverClient(&goredis.FailoverOptions{
		MasterName: "m", SentinelAddrs: []string{"127.0.0.1:1"}, DialerRetries: 1,
		Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, goredis.ErrClosed },
	})
	b := adapter.New(rdb)
	for _, closed := range []bool{false, true} {
		if _, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); !errors.Is(err, goredis.ErrClosed) || errors.Is(err, driver.ErrClosed) != closed {
			t.Errorf("closed %v: got %v", closed, err)
		}
		rdb.Close()
	}
}
