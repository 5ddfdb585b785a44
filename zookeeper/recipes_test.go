package zookeeper_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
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

func TestAReleaseRequestReachesMoreHoldersThanOtherStoresKeep(t *testing.T) {
	client, err := pawl.New(connect(t, zookeeper.SharedServer(t)), &pawl.Options{RenewEvery: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	key := testserver.Unique()
	var leases []*pawl.Lease
	for range driver.MaxNotices + 1 {
		lease, err := client.ReadLock(key).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}

	if err := client.AskRelease(t.Context(), key, "deploy"); err != nil {
		t.Fatal(err)
	}
	for _, lease := range leases {
		polltest.Until(t, "each holder is asked", func() bool { return lease.Notice() != nil })
	}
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
