package zookeeper_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// A meter counts the requests on a connection. Each Write is one request.
type meter struct {
	net.Conn
	requests *atomic.Int64
}

func (m meter) Write(p []byte) (int, error) {
	m.requests.Add(1)
	return m.Conn.Write(p)
}

// Many goroutines concurrently request a share of a free key. Each must get one, and the requests per
// share must not grow with their number. The test is not parallel, because it would starve the others.
func TestACrowdSharesAFreeKey(t *testing.T) {
	addr := zookeeper.SharedServer(t)
	var requests atomic.Int64
	b, err := zookeeper.New([]string{addr}, &zookeeper.Options{
		Root: zookeeper.RootOf(t), SessionTimeout: zookeeper.SharedSession, TickTime: testserver.ZooKeeperTick,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := zookeeper.Dial(ctx, network, address)
			return meter{c, &requests}, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	client, err := pawl.New(b, &pawl.Options{TTL: b.Traits().MaxTTL}) // the longest TTL, because the machine may be busy
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for name, lock := range map[string]*pawl.Lock{"readers": client.ReadLock("r"), "semaphore": client.Semaphore("s", 100)} {
		for _, crowd := range []int{10, 100} {
			before, began := requests.Load(), time.Now()
			leases := make([]*pawl.Lease, crowd)
			var all sync.WaitGroup
			for i := range leases {
				all.Go(func() {
					var err error
					if leases[i], err = lock.Acquire(t.Context()); err != nil {
						t.Errorf("%s: one of %d: %v", name, crowd, err)
					}
				})
			}
			all.Wait()
			each := (requests.Load() - before) / int64(crowd)
			t.Logf("%s: %d at once: %d requests for each, in %v", name, crowd, each, time.Since(began))
			if each > 60 {
				t.Errorf("%s: %d at once: got %d requests for each, want 60 at most", name, crowd, each)
			}
			for _, lease := range leases {
				if lease != nil {
					all.Go(func() { lease.Release(t.Context()) })
				}
			}
			all.Wait()
		}
	}
}
