package redistest

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/inflight"
)

// A Balancer puts a proxy in front of each server that a client dials, also those that it discovers.
type Balancer struct {
	proxies map[string]*testserver.Proxy
}

// NewBalancer returns a balancer for the servers.
func NewBalancer(t *testing.T, servers ...*testserver.Redis) *Balancer {
	b := &Balancer{map[string]*testserver.Proxy{}}
	for _, s := range servers {
		b.proxies[s.Addr] = testserver.StartProxy(t, s.Addr)
	}
	return b
}

// Dial connects to the server at addr through its proxy.
func (b *Balancer) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, b.proxies[addr].Addr)
}

// CloseIdle closes all connections, and a client notices that only when it uses one.
func (b *Balancer) CloseIdle() {
	for _, p := range b.proxies {
		p.CutAtNextRequest()
	}
}

// ClosedPool checks that calls succeed when a load balancer has just closed all the idle
// connections in the client's pool.
func ClosedPool(t *testing.T, connect Connect) {
	testserver.RequireOpenFiles(t, 1024) // both ends of each pooled connection, and the balancer's own

	var all sync.WaitGroup // the subtests mostly sleep, so they run concurrently without t.Parallel
	defer all.Wait()
	for name, o := range map[string]*redis.Options{"plain": nil, "durable": {Durability: redis.Durability{Replicas: 1, Timeout: time.Minute}}} {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				s := start(t, "", "--repl-diskless-sync no")
				if o != nil {
					start(t, "", "--replicaof "+strings.Replace(s.Addr, ":", " ", 1))
				}
				p := testserver.StartProxy(t, s.Addr)
				user := connect(t, p.Addr)
				storetest.AfterIdle(t, user.backend(t, o), connect(t, s.Addr).backend(t, nil), inflight.PingWait, func(t *testing.T) {
					user.OpenConnections(t, "list")
					p.CutAtNextRequest()
				})
			})
		})
	}
}

// OpenConnections leaves up to [PoolSize] idle connections to the server of key. It ignores errors,
// because the pool may still have closed connections.
func (u User) OpenConnections(t *testing.T, key string) {
	var all sync.WaitGroup
	for range PoolSize {
		all.Go(func() {
			_ = u.Send(patient(t), "BLPOP", key, "0.1")
			_ = u.Send(patient(t), "EXISTS", key)
		})
	}
	all.Wait()
}
