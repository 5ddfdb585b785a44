package storetest

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Proxied returns the server at addr as a store for package drivertest. Each backend gets its own
// proxy, so that the suite can stall it. connect is called with the address of that proxy.
func Proxied(t *testing.T, addr string, connect func(addr string) driver.Backend) drivertest.Store {
	proxies := make(map[driver.Backend]*testserver.Proxy)
	return drivertest.Store{
		Connect: func() driver.Backend {
			p := testserver.StartProxy(t, addr)
			b := connect(p.Addr)
			proxies[b] = p
			return b
		},
		Stall: func(b driver.Backend, d time.Duration) { proxies[b].Hold(testserver.Requests, d) },
	}
}
