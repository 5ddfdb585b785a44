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
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

var (
	leases = flag.Int("leases", 2000, "how many leases one process holds")
	every  = flag.Duration("renew", time.Second, "how often each is renewed")
	held   = flag.Duration("hold", 4*time.Second, "how long they are held")
)

// One process holds many leases, and one request in a hundred fails. No lease is lost,
// and none is renewed later than after half of its slack. The goroutines
// don't depend on the number of leases. To run it with 100,000 leases:
//
//	go test -C redis/rueidis -run ManyLeases -v -leases=100000 -renew=10s -hold=35s
func TestManyLeasesAreKept(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	const (
		ttl            = 30 * time.Second
		mostGoroutines = 1500 // up to 1024 renewals may be in flight; without that limit there would be 2000 goroutines
	)
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	b := adapter.New(connect(t, server.Addr))
	defer b.Close()
	var (
		lost, renewed, failed atomic.Int64
		least                 atomic.Int64 // the least time that any lease had left when it was renewed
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
	each(t, all, acquire)
	goroutines := 0
	for end := time.Now().Add(*held); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		goroutines = max(goroutines, runtime.NumGoroutine())
	}
	polltest.Until(t, "there are as many renewals as leases", func() bool {
		goroutines = max(goroutines, runtime.NumGoroutine())
		return renewed.Load() >= int64(*leases)
	})
	t.Logf("%d leases: %d goroutines at most; %d renewals, %d failed; the latest had %v of %v left, and was due with %v",
		*leases, goroutines, renewed.Load(), failed.Load(), time.Duration(least.Load()).Round(time.Millisecond), ttl, ttl-*every)
	if lost.Load() > 0 {
		t.Errorf("leases lost: got %d, want none", lost.Load())
	}
	if failed.Load() == 0 {
		t.Errorf("got %d renewals and none that failed: the run proves nothing", renewed.Load())
	}
	if got, want := time.Duration(least.Load()), (ttl-*every)/2; got < want {
		t.Errorf("the latest renewal came with %v left, want half of the slack at least, %v", got, want)
	}
	if goroutines > mostGoroutines {
		t.Errorf("got %d goroutines at once, want %d at most", goroutines, mostGoroutines)
	}
	each(t, all, release)
}

// A renewal in flight uses extra memory, and on a slow machine some are always in flight. On Redis the
// test therefore renews explicitly. The client's automatic renewals are measured in virtual time.
func TestALeaseIsSmall(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	t.Run("on Redis", func(t *testing.T) {
		b := adapter.New(connect(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr))
		defer b.Close()
		checkSize(t, b, &pawl.Options{TTL: time.Hour}, func(all []*pawl.Lease) {
			each(t, all, func(i int) error {
				return polltest.Answer(t.Context(), func() error { return all[i].Renew(t.Context()) })
			})
		})
	})
	t.Run("renewed by the client", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Second) // Close does not wait for renewals in flight
			var renewed atomic.Int64
			keepsNothing := &backendtest.Faulty{
				Backend: memory.New(nil),
				OnAcquire: func(_ context.Context, c driver.Claim) (driver.Grant, error) {
					return driver.Grant{Token: 1, Block: 1, TTL: c.TTL, Holder: c.ID}, nil
				},
				OnRenew: func(_ context.Context, c driver.Claim) (driver.Grant, error) {
					time.Sleep(time.Millisecond) // so that the same number of renewals is in flight in each run
					renewed.Add(1)
					return c.Grant, nil
				},
				OnRelease: func(context.Context, driver.Claim) error { return nil },
			}
			checkSize(t, clumsy(keepsNothing), &pawl.Options{TTL: 30 * time.Second, RenewEvery: time.Second}, func(all []*pawl.Lease) {
				renewed.Store(0)
				time.Sleep(5500 * time.Millisecond)
				dropStoppedTimers()
				synctest.Wait()
				if got := renewed.Load(); got < int64(4*len(all)) {
					t.Errorf("got %d renewals of %d leases, want four of each", got, len(all))
				}
			})
		})
	})
}

// checkSize acquires many leases, calls renew, and then checks the memory per lease.
func checkSize(t *testing.T, b driver.Backend, opts *pawl.Options, renew func([]*pawl.Lease)) {
	const mostBytes = 1536 // per lease, not counting its key
	client, err := pawl.New(b, opts)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	all := make([]*pawl.Lease, *leases)
	acquire := func(i int) (err error) {
		all[i], err = client.Mutex(fmt.Sprintf("%016d", i)).Acquire(t.Context())
		return err
	}
	release := func(i int) error {
		return polltest.Answer(t.Context(), func() error { return all[i].Release(t.Context()) })
	}
	first := all[:min(1000, *leases)] // warm up, so that connections, buffers and renewal goroutines are not counted as lease memory
	each(t, first, acquire)
	renew(first)
	each(t, first, release)
	clear(all)
	before := heap()
	each(t, all, acquire)
	renew(all)
	size := (heap()-before)/int64(*leases) - 16
	t.Logf("%d leases: %d bytes each beyond the key", *leases, size)
	if size > mostBytes {
		t.Errorf("memory of a lease: got %d bytes beyond its key, want %d at most", size, mostBytes)
	}
	each(t, all, release)
}

// each calls f with every index of all, from 64 goroutines.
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

// dropStoppedTimers frees the stopped timers of a bubble, and the contexts that they refer to.
// Outside a bubble the runtime frees them when they are many. Inside, it sweeps only when a timer that was moved is due.
func dropStoppedTimers() {
	time.AfterFunc(time.Hour, func() {}).Reset(time.Microsecond)
	time.Sleep(2 * time.Microsecond)
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the second collection empties each sync.Pool
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// clumsy wraps b so that one renewal in a hundred fails.
func clumsy(b driver.Backend) driver.Backend {
	var renewals atomic.Int64
	return &backendtest.Faulty{Backend: b, Before: func(_ context.Context, op backendtest.Op) error {
		if op == backendtest.Renew && renewals.Add(1)%100 == 0 {
			return errors.New("connection reset")
		}
		return nil
	}}
}
