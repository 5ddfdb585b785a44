package sqlstore_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

func TestSharedCases(t *testing.T) {
	testserver.Needs(t, testserver.RaceDetector)
	eachDatabase(t, func(t *testing.T, d *database) {
		storetest.Run(t, func() driver.Backend { return d.backend(d.open()) })
	})
}

func TestTheWireFails(t *testing.T) {
	testserver.Needs(t, testserver.RaceDetector)
	test := func(t *testing.T, d *database) {
		storetest.RunWire(t, storetest.Server{Addrs: []string{d.addr()}, Connect: func(t *testing.T, addrs []string) driver.Backend {
			return d.backend(d.in(t).connect(addrs[0]))
		}})
	}
	eachServer(t, test)
	on(t, "Notify", postgresWithNotify, test)
	on(t, "MariaDB without autocommit", func(t *testing.T) *database {
		d := mariaDB(t)
		source := d.source
		d.source = func(addr string) string { return source(addr) + "&autocommit=0" }
		return d
	}, test)
}

// BenchmarkCrowd compares Redis with the stores that rewrite a key's whole queue on each change.
func BenchmarkCrowd(b *testing.B) {
	rdb := redis.NewClient(&redis.Options{Addr: testserver.StartRedis(b, testserver.RedisOptions{}).Addr})
	defer rdb.Close()
	storetest.BenchmarkCrowd(b, "Redis", goredis.New(rdb))
	storetest.BenchmarkCrowd(b, "PostgreSQL", pgnotify.New(benchmarkServer(b)()))
	dir, err := file.New(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	storetest.BenchmarkCrowd(b, "file", dir)
}
