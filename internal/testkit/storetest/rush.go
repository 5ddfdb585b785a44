package storetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A Rush is a group of clients that lock and unlock one key in a tight loop.
type Rush struct {
	Key      string
	Capacity int           // each client wants one unit
	Wait     time.Duration // a client leaves the queue and rejoins it after this long; 0 for never

	mu    sync.Mutex
	locks []int // the locks of each client since the last Count; guarded by mu
}

// Start creates a client for each backend, and runs them until stop is called.
func (r *Rush) Start(t testing.TB, backends []driver.Backend) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	r.locks = make([]int, len(backends))
	for i, b := range backends {
		c := client(t, b)
		lock := c.With(pawl.Options{Wait: r.Wait}).Semaphore(r.Key, r.Capacity)
		all.Go(func() {
			defer c.Close()
			for ctx.Err() == nil {
				lease, err := lock.Acquire(ctx)
				if err == nil {
					r.mu.Lock()
					r.locks[i]++
					r.mu.Unlock()
					err = Release(context.WithoutCancel(ctx), lease)
				}
				if err != nil && ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// Count returns the total number of locks since the last call, and the ratio of the highest count of
// any client to the lowest.
func (r *Rush) Count() (locks int, mostByFewest float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.locks {
		locks += n
	}
	mostByFewest = float64(slices.Max(r.locks)) / float64(slices.Min(r.locks))
	clear(r.locks)
	return locks, mostByFewest
}

// Hold returns a claim that holds one unit of the key for an hour. Call it before Start.
func (r *Rush) Hold(t testing.TB, b driver.Backend) driver.Claim {
	t.Helper()
	c := driver.Claim{Key: r.Key, ID: driver.NewIdentity("test").Next(), Label: "holder", Weight: 1, Capacity: r.Capacity, TTL: time.Hour}
	var err error
	if c.Grant, err = b.Acquire(patient(t), c); err != nil {
		t.Fatal(err)
	}
	return c
}

// SlowestRenewal renews the claim held repeatedly for the duration d, and returns the highest latency.
// Each renewal times out after 5 s.
func SlowestRenewal(t testing.TB, b driver.Backend, held driver.Claim, d time.Duration) (slowest time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		start := time.Now()
		if _, err := b.Renew(ctx, held); err != nil && driver.Late(ctx) == nil {
			t.Error(err)
		}
		slowest = max(slowest, time.Since(start))
		cancel()
	}
	return slowest
}

// A Connection is a client of a store, with its own network connections.
type Connection struct {
	driver.Backend
	Ping     func(context.Context) error
	Requests func() int // the requests sent so far; if nil, each chunk of data counts as one
}

// BenchmarkRush measures the throughput of one lock with 8 and 32 clients, whose requests to the
// server at addr are delayed by 5 ms. It then measures the renewal latency of a share's holder,
// while 8 clients contend for the other share, with and without that
// delay. Each case runs for 5 s per iteration.
func BenchmarkRush(b *testing.B, addr string, connect func(b *testing.B, addr string) Connection) {
	const period, delay = 5 * time.Second, 5 * time.Millisecond
	for _, n := range []int{8, 32} {
		b.Run(fmt.Sprintf("clients=%d", n), func(b *testing.B) {
			proxy := delayed(b, addr, delay)
			backends, requests := connectMany(b, n, proxy, connect)
			trip := pingTime(b, connect(b, proxy.Addr))
			r := &Rush{Key: b.Name(), Capacity: 1}
			defer r.Start(b, backends)()
			time.Sleep(2 * time.Second) // let all clients connect and queue
			r.Count()
			before := requests()
			for b.Loop() {
				time.Sleep(period)
			}
			locks, mostByFewest := r.Count()
			b.ReportMetric(float64(b.Elapsed())/float64(trip)/float64(locks), "trips")
			b.ReportMetric(float64(requests()-before)/float64(locks), "requests")
			b.ReportMetric(mostByFewest, "most/fewest")
			b.ReportMetric(float64(locks)/b.Elapsed().Seconds(), "locks/s")
			b.ReportMetric(0, "ns/op")
		})
	}
	for _, c := range [][2]time.Duration{{delay, 10 * time.Millisecond}, {0, 50 * time.Millisecond}} {
		b.Run(fmt.Sprintf("holder=%v,others=%v", c[1], c[0]), func(b *testing.B) {
			backends, _ := connectMany(b, 8, delayed(b, addr, c[0]), connect)
			r, distant := &Rush{Key: b.Name(), Capacity: 2}, connect(b, delayed(b, addr, c[1]).Addr)
			defer distant.Close()
			held := r.Hold(b, distant)
			defer r.Start(b, backends)()
			var slowest time.Duration
			for b.Loop() {
				slowest = max(slowest, SlowestRenewal(b, distant, held, period))
			}
			locks, _ := r.Count()
			b.ReportMetric(slowest.Seconds(), "s/slowest-renewal")
			b.ReportMetric(float64(locks)/b.Elapsed().Seconds(), "locks/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func delayed(t testing.TB, addr string, d time.Duration) *testserver.Proxy {
	proxy := testserver.StartProxy(t, addr)
	proxy.Delay(testserver.Requests, d)
	return proxy
}

// connectMany returns n backends behind proxy, and a function that counts their requests.
func connectMany(b *testing.B, n int, proxy *testserver.Proxy, connect func(*testing.B, string) Connection) (backends []driver.Backend, requests func() int) {
	var all []Connection
	for range n {
		c := connect(b, proxy.Addr)
		b.Cleanup(func() { _ = c.Close() })
		all, backends = append(all, c), append(backends, c.Backend)
	}
	return backends, func() (sum int) {
		if all[0].Requests == nil {
			return proxy.Struck().Delayed[testserver.Requests]
		}
		for _, c := range all {
			sum += c.Requests()
		}
		return sum
	}
}

// pingTime returns the median latency of a ping, and closes c.
func pingTime(t testing.TB, c Connection) time.Duration {
	defer c.Close()
	times := make([]time.Duration, 41)
	for i := range times {
		start := time.Now()
		if err := c.Ping(patient(t)); err != nil {
			t.Fatal(err)
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
