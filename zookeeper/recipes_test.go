package zookeeper_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recipetest"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
)

func TestRecipes(t *testing.T) {
	t.Parallel()
	server := testserver.StartZooKeeper(t, 1)[0]
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			return func() driver.Backend { return connect(t, server.Addr) }
		},
	})
}

func TestSharedCases(t *testing.T) {
	t.Parallel()
	server := testserver.StartZooKeeper(t, 1)[0]
	storetest.Run(t, func() driver.Backend { return connect(t, server.Addr) })
	storetest.RunWire(t, storetest.Server{
		Addrs:   []string{server.Addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend { return connect(t, addrs...) },
	})
}

func BenchmarkCrowd(b *testing.B) {
	storetest.BenchmarkCrowd(b, "ZooKeeper", connect(b, testserver.StartZooKeeper(b, 1)[0].Addr))
}
