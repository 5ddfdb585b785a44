package zookeeper_test

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

func TestConformance(t *testing.T) {
	const sessions = "maxSessionTimeout=600000" // some checks hold hundreds of keys, and renew them seldom
	shared := testserver.StartZooKeeper(t, 1, sessions)[0]
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			server, crash := shared, (func())(nil)
			var backends []driver.Backend
			if strings.Contains(t.Name(), "/Durability/") { // others would not like what it does
				server = testserver.StartZooKeeper(t, 1, sessions)[0]
				crash = func() {
					server.Kill()
					server.Start()
					for _, b := range backends { // which have to notice that it is back
						polltest.UntilNil(t, "a client is connected again", func() error {
							_, err := b.Inspect(t.Context(), "none", 1)
							return err
						})
					}
				}
			}
			store := storetest.Proxied(t, server.Addr, func(addr string) driver.Backend {
				b := connectFor(t, 10*time.Minute, addr)
				backends = append(backends, b)
				return b
			})
			store.Crash = crash
			return store
		},
		TTL: 600 * time.Millisecond,
	})
}

// connect returns a backend whose session is longer than any test has patience for.
func connect(t testing.TB, addrs ...string) driver.Backend {
	t.Helper()
	return connectFor(t, 40*time.Second, addrs...)
}

func connectFor(t testing.TB, session time.Duration, addrs ...string) driver.Backend {
	t.Helper()
	b, err := zookeeper.New(addrs, &zookeeper.Options{SessionTimeout: session, TickTime: testserver.ZooKeeperTick})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestMain lets more tests run at once than there are processors: they wait for
// claims to end most of the time.
func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.parallel").Value.String() == strconv.Itoa(runtime.GOMAXPROCS(0)) {
		flag.Set("test.parallel", "4")
	}
	os.Exit(m.Run())
}
