package goredis_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// locker returns a function that locks and unlocks a key, with the default options.
func locker(b *testing.B, c *client) func(ctx context.Context, key string) {
	locks, err := pawl.New(c.Backend, nil)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { locks.Close() })
	return func(ctx context.Context, key string) {
		lease, err := locks.Mutex(key).Acquire(ctx)
		if err == nil {
			err = lease.Release(ctx)
		}
		if err != nil {
			b.Error(err)
		}
	}
}

func newOrder() string { return "order/" + rand.Text() }

// figure returns the number from the line of text that starts with name and a colon.
func figure(b *testing.B, text, name string) float64 {
	m := regexp.MustCompile(`(?m)^` + name + `: ?(\d+)`).FindStringSubmatch(text)
	if m == nil {
		b.Fatalf("got no %s in %.200q", name, text)
	}
	n, _ := strconv.ParseFloat(m[1], 64) // the pattern matches only digits
	return n
}

// BenchmarkAllocations counts what a lock and unlock allocates in the client.
func BenchmarkAllocations(b *testing.B) {
	s := testserver.StartRedis(b, testserver.RedisOptions{})
	for _, n := range []int{1, 10_000} {
		keys := make([]string, n)
		for i := range keys {
			keys[i] = newOrder()
		}
		for _, ctx := range []context.Context{context.Background(), b.Context()} {
			b.Run(fmt.Sprintf("keys=%d/cancellable=%v", n, ctx.Done() != nil), func(b *testing.B) {
				lock := locker(b, newClient(b, s.Addr))
				for i := range 300 {
					lock(ctx, keys[i%n])
				}
				b.ReportAllocs()
				for i := 300; b.Loop(); i++ {
					lock(ctx, keys[i%n])
				}
			})
		}
	}
}

// BenchmarkServerInstructions counts the user-space CPU instructions that the server needs to lock and
// unlock a new key. It needs valgrind.
func BenchmarkServerInstructions(b *testing.B) {
	testserver.Require(b, "valgrind", "valgrind")
	for _, policy := range []string{"noeviction", "volatile-lru"} {
		b.Run(policy, func(b *testing.B) {
			port, counts := testserver.FreePort(b), filepath.Join(b.TempDir(), "counts")
			// Each PING writes the counts to a new file, and resets them.
			server := exec.CommandContext(b.Context(), "valgrind", "--tool=callgrind", "--vgdb=no", "--dump-before=pingCommand", "--callgrind-out-file="+counts,
				testserver.Program(), "--bind", "127.0.0.1", "--port", port, "--save", "", "--hz", "1", "--maxmemory", "1gb", "--maxmemory-policy", policy)
			if err := server.Start(); err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { server.Wait() })
			c := newClient(b, "127.0.0.1:"+port)
			polltest.Until(b, "the server answers", func() bool { return c.rdb.Time(b.Context()).Err() == nil })
			dump := func() (total float64) {
				if err := c.rdb.Ping(b.Context()).Err(); err != nil {
					b.Fatal(err)
				}
				files, _ := filepath.Glob(counts + ".*") // the pattern is valid
				for _, file := range files {
					text, err := os.ReadFile(file)
					if err != nil {
						b.Fatal(err)
					}
					total += figure(b, string(text), "totals")
				}
				return total
			}
			lock := locker(b, c)
			for range 200 {
				lock(b.Context(), newOrder())
			}
			before := dump()
			for b.Loop() {
				lock(b.Context(), newOrder())
			}
			b.ReportMetric((dump()-before)/float64(b.N), "instructions/op")
		})
	}
}

// BenchmarkReleasedKeys locks each key once, and reads the server's memory a minute later.
func BenchmarkReleasedKeys(b *testing.B) {
	for _, run := range []struct {
		name, args string
		keys       int64
		pace       time.Duration
	}{
		{"100k", "", 100_000, 0},
		{"1M", "", 1_000_000, 0},
		{"25MB", "--maxmemory 25mb --maxmemory-policy volatile-lru", 1_000_000, time.Second / 2000},
	} {
		b.Run(run.name, func(b *testing.B) {
			s := testserver.StartRedis(b, testserver.RedisOptions{Args: strings.Fields(run.args)})
			lock := locker(b, newClient(b, s.Addr))
			reportMemory(b, s, run.keys, func() {
				began := time.Now()
				var done atomic.Int64
				var all sync.WaitGroup
				for range 16 {
					all.Go(func() {
						for i := done.Add(1); i <= run.keys && !b.Failed(); i = done.Add(1) {
							time.Sleep(time.Until(began.Add(time.Duration(i) * run.pace)))
							lock(context.Background(), newOrder())
						}
					})
				}
				all.Wait()
			})
		})
	}
}

// BenchmarkReleasedKeysFromPython is BenchmarkReleasedKeys through the Python package. It needs pawl
// in PATH.
func BenchmarkReleasedKeysFromPython(b *testing.B) {
	const keys = 100_000
	testserver.Require(b, "pawl", "pawl")
	s := testserver.StartRedis(b, testserver.RedisOptions{})
	python := exec.CommandContext(b.Context(), "python3", "-B", "testdata/orders.py", fmt.Sprint(keys))
	python.Env = append(os.Environ(), "PYTHONPATH=../../clients/python/src", "PAWL_URL=redis://"+s.Addr)
	reportMemory(b, s, keys, func() {
		if out, err := python.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	})
}

// reportMemory runs work, which locks the given number of keys, and reports the throughput and the
// server's memory use.
func reportMemory(b *testing.B, s *testserver.Redis, keys int64, work func()) {
	info := func(name string) float64 { return figure(b, s.Do("INFO").(string), name) }
	before, began := info("used_memory"), time.Now()
	work()
	b.ReportMetric(float64(keys)/time.Since(began).Seconds(), "keys/s")
	time.Sleep(time.Minute)
	b.ReportMetric((info("used_memory")-before)/1e6, "MB-left")
	b.ReportMetric(info("used_memory_peak")/1e6, "MB-peak")
	b.ReportMetric(info("evicted_keys"), "evictions")
}
