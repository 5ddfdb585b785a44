package rueidis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/recipetest"
	"github.com/pawlock/pawl/internal/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
	"github.com/pawlock/pawl/storeurl"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			proxies := make(map[driver.Backend]*testserver.Proxy)
			return drivertest.Store{
				Connect: func() driver.Backend {
					p := testserver.StartProxy(t, server.Addr)
					b := adapter.New(connect(t, p.Addr))
					proxies[b] = p
					return b
				},
				Stall: func(b driver.Backend, d time.Duration) { proxies[b].Hold(testserver.Requests, d) },
			}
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
		return func() driver.Backend { return adapter.New(connect(t, server.Addr)) }
	}})
}
