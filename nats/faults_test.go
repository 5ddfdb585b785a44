package nats_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/storeurl"
)

func newClient(t testing.TB, b driver.Backend, ttl time.Duration) *pawl.Client {
	t.Helper()
	client, err := pawl.New(b, &pawl.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func TestTheWireFails(t *testing.T) {
	t.Parallel()
	storetest.RunWire(t, storetest.Server{
		Addrs:   []string{testserver.SharedNATS(t).Addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend { return nats.New(dial(t, addrs...), nil) },
	})
}

// The server behind an address is replaced, and the old connection stays open and silent.
func TestALeaseOutlivesADeadConnection(t *testing.T) {
	t.Parallel()
	front := testserver.StartProxy(t, testserver.SharedNATS(t).Addr)
	b, err := storeurl.Open("nats://"+front.Addr, nats.Opener())
	must(t, err)
	t.Cleanup(func() { b.Close() })
	lease, err := newClient(t, b, time.Minute).Mutex(testserver.Unique()).Acquire(t.Context())
	must(t, err)
	front.Silence()
	if err := lease.Renew(t.Context()); errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want that the renewal ends with its connection", err)
	}
	must(t, lease.Release(t.Context())) // fails if the lease was lost
}

// Servers are frozen, or killed and restarted. Connections are cut, and requests are delayed. Two
// clients must still never hold the lock at once, and tokens must increase.
func TestNobodyOverlapsWhileServersFail(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		n              int
		total, between time.Duration
	}{
		"one server":    {1, 10 * time.Second, time.Second},
		"three servers": {3, 30 * time.Second, 8 * time.Second}, // an election takes up to nine seconds
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := testserver.StartNATS(t, test.n)
			first := newClient(t, nats.New(dial(t, servers[0].Addr), &nats.Options{Replicas: test.n}), time.Minute)
			if lease, err := first.Mutex("k").Acquire(t.Context()); err == nil { // waits until the first leader is elected
				_ = lease.Release(t.Context())
			}
			var (
				proxies []*testserver.Proxy
				clients []*pawl.Client
			)
			for range 4 {
				var addrs []string
				for _, s := range servers {
					p := testserver.StartProxy(t, s.Addr)
					proxies, addrs = append(proxies, p), append(addrs, p.Addr)
				}
				clients = append(clients, newClient(t, nats.New(dial(t, addrs...), &nats.Options{Replicas: test.n}), 3*time.Second))
			}
			server := func() *testserver.NATS { return servers[rand.IntN(test.n)] }
			proxy := func() *testserver.Proxy { return proxies[rand.IntN(len(proxies))] }
			recipetest.Faults(t, test.total, test.between, clients, map[string]func(){
				"killed": func() {
					s := server()
					s.Kill()
					time.Sleep(rand.N(time.Second))
					s.Start()
				},
				"froze": func() {
					s := server()
					s.Stop()
					time.Sleep(rand.N(2 * time.Second))
					s.Continue()
				},
				"cut":  func() { proxy().Reset() },
				"late": func() { proxy().Hold(testserver.Requests, rand.N(3*time.Second)) },
			})
		})
	}
}
