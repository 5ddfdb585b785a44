package clients

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

// BenchmarkWidth times each kind of lock through each interface, while the same client holds few or many
// other locks on Redis. Those are acquired concurrently, and so are they released.
func BenchmarkWidth(b *testing.B) {
	for _, held := range []int{10, 100_000} {
		script := func(command func(b *testing.B, args ...string) *exec.Cmd) func(*testing.B, string) {
			return func(b *testing.B, store string) { reportFigures(b, output(b, command(b, store, fmt.Sprint(held)))) }
		}
		onNode := func(b *testing.B, args ...string) *exec.Cmd { return node(b, "width.mjs", args[0], args[1]) }
		for _, row := range []struct {
			name    string
			measure func(b *testing.B, store string)
		}{
			{"Go", func(b *testing.B, store string) { measureWidthInGo(b, store, held) }},
			{"ioredis", script(func(b *testing.B, args ...string) *exec.Cmd { return onLibrary(b, "ioredis", onNode(b, args...)) })},
			{"Node", script(onNode)},
			{"Python", script(func(b *testing.B, args ...string) *exec.Cmd {
				return python(b, "python-newest", "width.py", args[0], args[1])
			})},
		} {
			b.Run(fmt.Sprint(row.name, "/", held), func(b *testing.B) {
				for b.Loop() {
					row.measure(b, "redis://"+testserver.StartRedis(b, testserver.RedisOptions{}).Addr)
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// reportFigures reports each line of out, which is a figure and its unit.
func reportFigures(b *testing.B, out string) {
	for line := range strings.Lines(out) {
		var figure float64
		var unit string
		if _, err := fmt.Sscan(line, &figure, &unit); err != nil {
			b.Fatalf("got %.2000s, want figures", out)
		}
		b.ReportMetric(figure, unit)
	}
}

// measureWidthInGo also times pawl run, whose process holds no other lock.
func measureWidthInGo(b *testing.B, store string, held int) {
	check := func(err error) {
		if err != nil {
			b.Error(err)
		}
	}
	backend, err := storeurl.Open(store, goredis.Opener())
	if err != nil {
		b.Fatal(err)
	}
	defer backend.Close()
	c, err := library.New(backend, &library.Options{TTL: 10 * time.Minute})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()

	ctx := b.Context()
	cycle := func(name string, rounds int, use func(key string) error) {
		began := time.Now()
		for i := range rounds {
			check(use(fmt.Sprint(name, "/", i)))
		}
		b.ReportMetric(time.Since(began).Seconds()*1000/float64(rounds), "ms/"+name)
	}
	leases := make([]*library.Lease, held)
	forAll := func(unit string, f func(i int) error) {
		began := time.Now()
		var all sync.WaitGroup
		for i := range leases {
			all.Go(func() { check(f(i)) })
		}
		all.Wait()
		b.ReportMetric(time.Since(began).Seconds(), unit)
	}
	nothing := func(context.Context, *library.Lease) error { return nil }

	check(c.Mutex("warm-up").Do(ctx, nothing))
	forAll("s/acquire-all", func(i int) (err error) {
		leases[i], err = c.Mutex(fmt.Sprint("held/", i)).Acquire(ctx)
		return err
	})
	cycle("mutex", 500, func(key string) error { return c.Mutex(key).Do(ctx, nothing) })
	cycle("semaphore", 500, func(key string) error { return c.Semaphore(key, 5).Do(ctx, nothing) })
	cycle("read", 500, func(key string) error { return c.ReadLock(key).Do(ctx, nothing) })
	cycle("write", 500, func(key string) error { return c.WriteLock(key).Do(ctx, nothing) })
	cycle("once", 500, func(key string) error { return c.Once(key, time.Minute).Lock().Do(ctx, nothing) })
	cycle("multi", 500, func(key string) error {
		return c.Multi(c.Mutex(key+"/a"), c.Mutex(key+"/b")).Do(ctx, func(context.Context, library.MultiLease) error { return nil })
	})
	cycle("pawl-run", 20, func(key string) error { return exec.Command(pawl, "run", "--url", store, key, "--", "true").Run() })
	var unconfirmed atomic.Int64 // within the time limit of Release. The client retries those in the background
	forAll("s/release-all", func(i int) error {
		if leases[i].Release(ctx) != nil {
			unconfirmed.Add(1)
		}
		return nil
	})
	b.ReportMetric(float64(unconfirmed.Load()), "unconfirmed")
}
