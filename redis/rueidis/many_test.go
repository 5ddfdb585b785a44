package rueidis_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backendtest"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

var (
	leases = flag.Int("leases", 2000, "how many leases one process holds")
	every  = flag.Duration("renew", time.Second, "how often each is renewed")
	held   = flag.Duration("hold", 4*time.Second, "how long they are held")
)

// One process holds many leases, and one request in a hundred fails. No lease is lost,
// and none is renewed later than after half of its slack. The memory and the goroutines
// for each lease don't depend on the number of leases. The numbers in docs/performance.md
// were measured with
//
//	go test -C redis/rueidis -run ManyLeases -v -leases=100000 -renew=10s -hold=35s
func TestManyLeasesAreKept(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	const (
		ttl            = 30 * time.Second
		mostBytes      = 1536 // of a lease, beyond its key
		mostGoroutines = 1500 // at once: 1024 renewals may be under way, and without that limit it would be 2000
	)
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	b := adapter.New(connect(t, server.Addr))
	defer b.Close()
	var (
		lost, renewed, failed atomic.Int64
		least                 atomic.Int64 // of what was left of a lease when it was renewed
	)
	least.Store(math.MaxInt64)
	client, err := pawl.New(clumsy(b), &pawl.Options{TTL: ttl, RenewEvery: *every, Observer: &pawl.Observer{
		Lost:        func(*pawl.Lease, *pawl.LostError) { lost.Add(1) },
		RenewFailed: func(*pawl.Lease, error, time.Duration) { failed.Add(1) },
		Renewed: func(_ *pawl.Lease, _, left time.Duration) {
			renewed.Add(1)
			for old := least.Load(); int64(left) < old && !least.CompareAndSwap(old, int64(left)); old = least.Load() {
			}
		},
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	all := make([]*pawl.Lease, *leases)
	acquire := func(i int) (err error) {
		all[i], err = client.Mutex(fmt.Sprintf("%016d", i)).Acquire(t.Context())
		return err
	}
	release := func(i int) error { return all[i].Release(t.Context()) }
	each(t, all[:min(1000, *leases)], acquire) // connections and their buffers are no lease's
	each(t, all[:min(1000, *leases)], release)
	clear(all)
	before := heap()
	each(t, all, acquire)
	goroutines := 0
	for end := time.Now().Add(*held); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		goroutines = max(goroutines, runtime.NumGoroutine())
	}
	polltest.Until(t, "there are as many renewals as leases", func() bool {
		goroutines = max(goroutines, runtime.NumGoroutine())
		return renewed.Load() >= int64(*leases)
	})
	// Renewals that are under way have memory of their own, so look for a moment with few of them.
	size := math.Inf(1)
	for i, end := 0, time.Now().Add(patience/3); i < 5 || size > mostBytes && time.Now().Before(end); i++ {
		size = min(size, float64(heap()-before)/float64(*leases)-16)
		time.Sleep(50 * time.Millisecond)
	}
	t.Logf("%d leases: %.0f bytes each beyond the key; %d goroutines at most; %d renewals, %d failed; the latest had %v of %v left, and was due with %v",
		*leases, size, goroutines, renewed.Load(), failed.Load(), time.Duration(least.Load()).Round(time.Millisecond), ttl, ttl-*every)
	if lost.Load() > 0 {
		t.Errorf("leases lost: got %d, want none", lost.Load())
	}
	if failed.Load() == 0 {
		t.Errorf("got %d renewals and none that failed: the run proves nothing", renewed.Load())
	}
	if got, want := time.Duration(least.Load()), (ttl-*every)/2; got < want {
		t.Errorf("the latest renewal came with %v left, want half of the slack at least, %v", got, want)
	}
	if size > mostBytes {
		t.Errorf("memory of a lease: got %.0f bytes beyond its key, want %d at most", size, mostBytes)
	}
	if goroutines > mostGoroutines {
		t.Errorf("got %d goroutines at once, want %d at most", goroutines, mostGoroutines)
	}
	each(t, all, release)
}

// each runs f for all leases, a few at once.
func each(t *testing.T, all []*pawl.Lease, f func(int) error) {
	t.Helper()
	var next atomic.Int64
	var workers sync.WaitGroup
	for range 64 {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(all); i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // free the memory of pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// clumsy returns b, which loses one renewal in a hundred.
func clumsy(b driver.Backend) driver.Backend {
	var renewals atomic.Int64
	return &backendtest.Faulty{Backend: b, Before: func(_ context.Context, op backendtest.Op) error {
		if op == backendtest.Renew && renewals.Add(1)%100 == 0 {
			return errors.New("connection reset")
		}
		return nil
	}}
}
