package goredis_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// BenchmarkHoldersOnTheRoll measures the share of a core that Redis spends on 1,000 holders. Each has its
// own connection and place on the roll, as a process would.
func BenchmarkHoldersOnTheRoll(b *testing.B) {
	const holders, period = 1000, 10 * time.Second
	s := testserver.StartRedis(b, testserver.RedisOptions{})
	for i := range holders {
		rdb := goredis.NewClient(&goredis.Options{Addr: s.Addr})
		b.Cleanup(func() { rdb.Close() })
		locks, err := pawl.New(adapter.New(rdb), nil)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { locks.Close() })
		if _, err := locks.Mutex(fmt.Sprint(i)).Acquire(b.Context()); err != nil {
			b.Fatal(err)
		}
	}

	before := cpuSeconds(s)
	for b.Loop() {
		time.Sleep(period)
	}
	b.ReportMetric((cpuSeconds(s)-before)/b.Elapsed().Seconds(), "cores")
}

func cpuSeconds(s *testserver.Redis) (sum float64) {
	for _, m := range regexp.MustCompile(`(?m)^used_cpu_(?:sys|user):([\d.]+)`).FindAllStringSubmatch(s.Do("INFO", "cpu").(string), -1) {
		seconds, _ := strconv.ParseFloat(m[1], 64) // the pattern matches only numbers
		sum += seconds
	}
	return sum
}
