package zookeeper_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

func TestConformance(t *testing.T) {
	// Not parallel, because work on the longest keys would starve the tests with a short TTL.
	shared := zookeeper.SharedServer(t)
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			addr, crash := shared, (func())(nil)
			var backends []driver.Backend
			if strings.Contains(t.Name(), "/Durability/") { // these checks kill the server, so they need their own
				server := testserver.StartZooKeeper(t, 1, "maxSessionTimeout=600000")[0]
				addr = server.Addr
				crash = func() {
					server.Kill()
					server.Start()
					for _, b := range backends { // wait until each client has reconnected
						polltest.UntilNil(t, "a client is connected again", func() error {
							_, err := b.Inspect(t.Context(), "none", driver.Query{Limit: 1})
							return err
						})
					}
				}
			}
			store := storetest.Proxied(t, addr, func(addr string) driver.Backend {
				b := connect(t, addr)
				backends = append(backends, b)
				return b
			})
			store.Crash = crash
			return store
		},
		TTL: 600 * time.Millisecond,
	})
}

// long is the TTL for claims that must not expire during a test.
const long = 5 * time.Minute

// shortTTL is the TTL of a claim whose end a test waits for. A third of it outlasts a pause of the
// machine.
const shortTTL = 12 * time.Second

// connect returns a backend whose session timeout is longer than any test waits.
func connect(t testing.TB, addrs ...string) driver.Backend {
	t.Helper()
	return connectFor(t, 10*time.Minute, addrs...)
}

func connectFor(t testing.TB, session time.Duration, addrs ...string) driver.Backend {
	t.Helper()
	b, err := zookeeper.New(addrs, &zookeeper.Options{Root: zookeeper.RootOf(t), SessionTimeout: session, TickTime: testserver.ZooKeeperTick, Dial: zookeeper.DialFor(t)})
	if err != nil {
		t.Fatal(err)
	}
	return b
}
