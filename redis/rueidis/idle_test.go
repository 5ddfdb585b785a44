package rueidis_test

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/internal/inflight"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestIdleConnectionsWereClosed(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]rueidis.ClientOption{
		"shared":                {PipelineMultiplex: 3},
		"DisableAutoPipelining": {DisableAutoPipelining: true},
	} {
		o.RingScaleEachConn = 6 // the default allocates a thousand ring slots for each of the many connections
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redistest.ClosedPool(t, with(o))
		})
	}
}

func TestIdleConnectionsWereClosedWithSentinel(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Steady: true})
	balancer := redistest.NewBalancer(t, slices.Concat(s.Servers, s.Sentinels)...)
	c := connect(t, s.Addrs()[0], func(o *rueidis.ClientOption) {
		o.Sentinel.MasterSet = s.Name
		o.DialCtxFn = func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return balancer.Dial(ctx, "tcp", addr)
		}
	})
	storetest.AfterIdle(t, adapter.New(c), adapter.New(connect(t, s.Servers[0].Addr)), inflight.PingWait, func(*testing.T) { balancer.CloseIdle() })
}

func TestRenewalsNeedNoPoolAfterAClosedConnection(t *testing.T) {
	t.Parallel()
	p := testserver.StartProxy(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	c := connect(t, p.Addr, func(o *rueidis.ClientOption) {
		o.BlockingPoolSize, o.PipelineMultiplex = 1, -1
		o.Dialer.KeepAlive = time.Hour // or rueidis's own ping may find the closed connection first
	})
	client, err := pawl.New(adapter.New(c), &pawl.Options{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p.CutAtNextRequest()
	if err := lease.Renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, giveBack := c.Dedicate() // as for a subscription, or the application's BLPOP
	defer giveBack()
	if err := lease.Renew(t.Context()); err != nil {
		t.Errorf("with a busy pool: %v", err)
	}
}
