package etcd_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// It is not parallel: its many leases and the other tests of this process would starve each other.
func TestRecipes(t *testing.T) {
	testserver.Needs(t, testserver.Processor)
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			a := newArea(t, false)
			return func() driver.Backend { return a.backend(a.addr) }
		},
	})
}

// This test is not parallel, because on a slow machine its many contending clients would starve the
// other tests in this process.
func TestSharedCases(t *testing.T) {
	testserver.Needs(t, testserver.Processor)
	a := newArea(t, false)
	storetest.Run(t, func() driver.Backend { return a.backend(a.addr) })
}

func TestTheWireFails(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	o := &etcd.Options{Prefix: testserver.Unique()}
	storetest.RunWire(t, storetest.Server{
		Addrs:   []string{testserver.SharedEtcd(t, false).Addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend { return etcd.New(connect(t, addrs...), o) },
	})
}

func BenchmarkCrowd(b *testing.B) {
	server := testserver.StartEtcd(b, testserver.EtcdOptions{Current: true})[0]
	storetest.BenchmarkCrowd(b, "etcd", etcd.New(connect(b, server.Addr), nil))
}
