package goredis_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// BenchmarkServerTime measures how long the server spends in each script, according to INFO
// commandstats. It reports the minimum over all rounds, because that figure includes time in which
// other processes have the CPU.
func BenchmarkServerTime(b *testing.B) {
	s := testserver.StartRedis(b, testserver.RedisOptions{})
	c := newClient(b, s.Addr)
	c.release(b, c.must(b, c.mutex("k")))
	guarded := newGuarded(b, s.Addr, redis.Quarantine{MaxTTL: time.Minute})
	guarded.release(b, guarded.must(b, guarded.mutex("k")))
	least := make(map[string]float64)
	measure := func(name string, run func()) {
		s.Do("CONFIG", "RESETSTAT")
		run()
		for _, line := range strings.Split(s.Do("INFO", "commandstats").(string), "\r\n") {
			var calls, total int
			var each float64
			if n, _ := fmt.Sscanf(line, "cmdstat_evalsha:calls=%d,usec=%d,usec_per_call=%g,", &calls, &total, &each); n == 3 && (least[name] == 0 || each < least[name]) {
				least[name] = each
			}
		}
	}
	for b.Loop() {
		const n = 500
		claims := make([]int, n)
		keys := func(i int) string { return fmt.Sprint("key", i) }
		held := make(map[int]func(), n)
		measure("acquire", func() {
			for i := range claims {
				claim := c.must(b, c.mutex(keys(i)))
				held[i] = func() { c.release(b, claim) }
			}
		})
		for i := range claims {
			held[i]()
		}
		measure("guarded-acquire", func() {
			for i := range claims {
				claim := guarded.must(b, guarded.mutex(keys(i)))
				held[i] = func() { c.release(b, claim) }
			}
		})
		claim := c.must(b, c.mutex("renewed"))
		measure("renew", func() {
			for range n {
				if _, err := c.Renew(b.Context(), claim); err != nil {
					b.Fatal(err)
				}
			}
		})
		c.release(b, claim)
		measure("release", func() {
			for i := range claims {
				held[i]()
			}
		})
	}
	for name, each := range least {
		b.ReportMetric(each, name+"-µs")
	}
}

// A waiter's repeated request should cost the same at the end of a long queue as at the end of a short
// one.
func BenchmarkAWaiterAsksAgain(b *testing.B) {
	for _, waiters := range []int{10, 10_000} {
		b.Run(fmt.Sprint(waiters, " waiters"), func(b *testing.B) {
			c := newClient(b, testserver.StartRedis(b, testserver.RedisOptions{}).Addr)
			var claim driver.Claim
			for range 1 + waiters {
				claim = c.mutex("k")
				claim.TTL, claim.Queue = time.Hour, true
				c.Acquire(b.Context(), claim)
			}
			for b.Loop() {
				if _, err := c.Acquire(b.Context(), claim); !errors.Is(err, driver.ErrHeld) {
					b.Fatal(err)
				}
			}
		})
	}
}
