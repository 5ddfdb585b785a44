package etcd_test

import (
	"context"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// On a busy machine the many clients of this test starve each other, and the tests beside them.
func TestConformance(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		testserver.Needs(t, testserver.Machine)
		testConformance(t, testserver.EtcdOptions{Current: current})
	})
}

// releases runs test on Debian's old etcd release, and on the current release.
func releases(t *testing.T, test func(t *testing.T, current bool)) {
	t.Parallel()
	for name, current := range map[string]bool{"installed": false, "current": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, current)
		})
	}
}

func testConformance(t *testing.T, o testserver.EtcdOptions) {
	shared := testserver.SharedEtcd(t, o.Current)
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			server := shared
			crashes := strings.Contains(t.Name(), "/Durability/")
			if crashes {
				server = testserver.StartEtcd(t, o)[0] // a dedicated server, because a crash would affect other tests
			}
			var clients []*clientv3.Client
			store := storetest.Proxied(t, server.Addr, func(addr string) driver.Backend {
				client := connect(t, addr)
				clients = append(clients, client)
				return etcd.New(client, nil)
			})
			store.Crash = func() {
				server.Kill()
				server.Start()
				for _, c := range clients {
					await(t, c)
				}
			}
			return store
		},
		TTL: 3 * time.Second, Prompt: 15 * time.Second,
	})
}

// connect returns an etcd client for the members at addrs, which is closed when the test ends.
func connect(t testing.TB, addrs ...string) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{Endpoints: addrs, DialTimeout: patience, Logger: zap.NewNop()}
	if len(addrs) > 1 { // with one address, a ping would only turn a stall into an error
		config.DialKeepAliveTime, config.DialKeepAliveTimeout = 10*time.Second, 5*time.Second
	}
	client, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// await waits until the server responds to client.
func await(t testing.TB, client *clientv3.Client) {
	t.Helper()
	polltest.UntilNil(t, "an answer of etcd", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_, err := client.Get(ctx, "x")
		return err
	})
}
