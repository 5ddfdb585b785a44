package rueidis_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
	"github.com/pawlock/pawl/storeurl"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{}) // a dedicated server, because List scans all its keys
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return storetest.Proxied(t, server.Addr, func(addr string) driver.Backend {
				return adapter.New(connect(t, addr))
			})
		},
	})
}

func TestConformanceThroughSentinel(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return drivertest.Store{Connect: func() driver.Backend {
				b, err := storeurl.Open("redis+sentinel://"+strings.Join(s.Addrs(), ",")+"/"+s.Name+"?dial_timeout=1m", adapter.Opener())
				if err != nil {
					t.Fatal(err)
				}
				return b
			}}
		},
	})
}

func TestRecipes(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	recipetest.Run(t, recipetest.Harness{New: func(t *testing.T) func() driver.Backend {
		return func() driver.Backend { return redistest.UnhurriedBackend(t, adapter.NewNode(connect(t, server.Addr))) }
	}})
}
