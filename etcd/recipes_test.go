package etcd_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/recipetest"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
)

func TestRecipes(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			return func() driver.Backend { return etcd.New(connect(t, server.Addr), nil) }
		},
	})
}

func TestSharedCases(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	storetest.Run(t, func() driver.Backend { return etcd.New(connect(t, server.Addr), nil) })
}

func TestTheWireFails(t *testing.T) {
	t.Parallel()
	storetest.RunWire(t, storetest.Server{
		Addrs:   []string{testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr},
		Connect: func(t *testing.T, addrs []string) driver.Backend { return etcd.New(connect(t, addrs...), nil) },
	})
}

func BenchmarkCrowd(b *testing.B) {
	server := testserver.StartEtcd(b, testserver.EtcdOptions{Current: true})[0]
	storetest.BenchmarkCrowd(b, "etcd", etcd.New(connect(b, server.Addr), nil))
}
