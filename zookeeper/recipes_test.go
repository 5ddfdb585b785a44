package zookeeper_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// This test is not parallel, because its many contending clients and the other tests would starve each
// other.
func TestRecipes(t *testing.T) {
	addr := zookeeper.SharedServer(t)
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			return func() driver.Backend { return connect(t, addr) }
		},
	})
}

func TestSharedCases(t *testing.T) {
	addr := zookeeper.SharedServer(t)
	storetest.Run(t, func() driver.Backend { return connect(t, addr) })
	t.Parallel() // not earlier, because the contention tests above would starve the other tests on this server
	storetest.RunWire(t, storetest.Server{
		Addrs:   []string{addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend { return connect(t, addrs...) },
	})
}

func BenchmarkCrowd(b *testing.B) {
	storetest.BenchmarkCrowd(b, "ZooKeeper", connect(b, testserver.StartZooKeeper(b, 1)[0].Addr))
}
