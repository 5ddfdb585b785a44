// Package storetest has short test cases that every store must pass, in each configuration of its
// server.
package storetest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// Run runs the cases on a store that nobody has used yet. Each call of connect returns another
// client of it.
func Run(t *testing.T, connect func() driver.Backend) {
	t.Run("FirstStartTogether", func(t *testing.T) { firstStart(t, connect) })
	t.Run("BusyIsNoOutage", func(t *testing.T) { busy(t, connect) })
	t.Run("Crowd", func(t *testing.T) { Crowd(t, 100, connect(), connect()) })
}

// A Server is a store that clients reach over TCP.
type Server struct {
	Addrs   []string                                          // the store's servers, as host:port
	Connect func(t *testing.T, addrs []string) driver.Backend // returns a new client that connects only to addrs, in place of Addrs
	TTL     time.Duration                                     // the TTL of a client that vanishes; default 1 s, and at least the store's minimum
}

// RunWire runs the cases in which the network fails.
func RunWire(t *testing.T, s Server) {
	t.Run("Vanish", func(t *testing.T) { Vanish(t, s) })
	t.Run("Down", func(t *testing.T) { Down(t, s) })
	t.Run("Idle", func(t *testing.T) { Idle(t, s) })
}

func (s Server) connect(t *testing.T, addrs []string) driver.Backend {
	b := s.Connect(t, addrs)
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// patient returns a context that times out after two minutes, to catch a hang.
func patient(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func lockAndUnlock(t *testing.T, c *pawl.Client, key string) {
	t.Helper()
	if err := Do(patient(t), c.Mutex(key), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
		t.Fatal(err)
	}
}

func client(t testing.TB, b driver.Backend) *pawl.Client {
	t.Helper()
	c, err := pawl.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func firstStart(t *testing.T, connect func() driver.Backend) {
	var (
		all     sync.WaitGroup
		holders atomic.Int32
		doubt   atomic.Bool // an attempt timed out
	)
	start := make(chan struct{})
	for range 4 {
		c := client(t, connect())
		all.Go(func() {
			<-start
			_, err := answer(t.Context(), func(ctx context.Context) (*pawl.Lease, error) {
				lease, err := c.Mutex("first").TryAcquire(ctx)
				if polltest.Unanswered(err) {
					doubt.Store(true)
				}
				return lease, err
			})
			if err == nil {
				holders.Add(1)
			} else if !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("got %v, want the lock or ErrHeld", err)
			}
		})
	}
	close(start)
	all.Wait()
	if holders.Load() == 0 && doubt.Load() {
		lockAndUnlock(t, client(t, connect()), "first") // the timed-out attempt may have been granted, and is being withdrawn
	} else if n := holders.Load(); n != 1 {
		t.Errorf("got %d holders, want 1", n)
	}
}

// Crowd spreads n goroutines over the backends. Each holds a semaphore of 10 for 10 ms, or a mutex if
// the store has no shared locks.
func Crowd(t testing.TB, n int, backends ...driver.Backend) {
	capacity := 10
	if !backends[0].Traits().Counting {
		capacity = 1
	}
	ctx, moved := polltest.WhileMoving(t)
	var clients []*pawl.Client
	for _, b := range backends {
		clients = append(clients, client(t, b))
	}
	var (
		all    sync.WaitGroup
		inside atomic.Int32
	)
	for i := range n {
		all.Go(func() {
			lease, err := answer(ctx, clients[i%len(clients)].Semaphore("crowd", capacity).Acquire)
			if err != nil {
				t.Error(err)
				return
			}
			moved()
			if got := inside.Add(1); int(got) > capacity {
				t.Errorf("got %d holders, want at most %d", got, capacity)
			}
			time.Sleep(10 * time.Millisecond)
			inside.Add(-1)
			if err := Release(ctx, lease); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// BenchmarkCrowd runs [Crowd] with 100, 1,000 and 10,000 goroutines, and then closes the backends.
func BenchmarkCrowd(b *testing.B, name string, backends ...driver.Backend) {
	for _, backend := range backends {
		defer backend.Close()
	}
	for _, n := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
			for b.Loop() {
				Crowd(b, n, backends...)
			}
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			b.ReportMetric(float64(m.Sys)/1e6, "process-MB")
		})
	}
}

// BenchmarkCrowds runs [BenchmarkCrowd] with one client of a store, and with ten.
func BenchmarkCrowds(b *testing.B, name string, connect func() driver.Backend) {
	BenchmarkCrowd(b, name, connect())
	var ten []driver.Backend
	for range 10 {
		ten = append(ten, connect())
	}
	BenchmarkCrowd(b, name+"-10-clients", ten...)
}
