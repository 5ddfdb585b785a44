package kubeconfig_test

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/storeurl"
)

// through opens url, and sends all its connections to addr.
func through(t *testing.T, url, addr string) driver.Backend {
	return dialing(t, url, func() string { return addr })
}

// dialing opens url, and calls addr for the address of each new connection.
func dialing(t *testing.T, url string, addr func() string) driver.Backend {
	u, err := storeurl.Parse(url, kubeconfig.Opener())
	must(t, err)
	u.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr())
	}
	b, err := u.Open()
	must(t, err)
	return b
}

// The suites are not parallel, because each has many requests in flight, and they share one server.
func TestConformance(t *testing.T) {
	k := testserver.SharedKubernetes(t)
	url := k.StoreURL()
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			if _, check, ok := strings.Cut(t.Name(), "/AnyKey/"); ok && check != "distinct" && os.Getenv("PAWL_SOAK") == "" {
				t.Skip("it takes the server thousands of requests: make soak runs it here, and package kubernetes always")
			}
			return storetest.Proxied(t, k.Addr, func(addr string) driver.Backend { return through(t, url, addr) })
		},
		TTL: time.Second, Prompt: 30 * time.Second,
	})
}

func TestRecipes(t *testing.T) {
	url := testserver.SharedKubernetes(t).StoreURL()
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend { return func() driver.Backend { return open(t, url) } },
		TTL: 5 * time.Second,
	})
}

func TestCrowdsAndOutages(t *testing.T) {
	k := testserver.SharedKubernetes(t)
	url := k.StoreURL()
	storetest.Run(t, func() driver.Backend { return open(t, url) })
	storetest.Down(t, storetest.Server{Addrs: []string{k.Addr}, Connect: func(t *testing.T, addrs []string) driver.Backend {
		return through(t, url, addrs[0])
	}})
}
