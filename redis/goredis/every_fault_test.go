package goredis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/faulttest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

// The faults strike above the adapter, so rueidis would play the same.
func TestEveryFaultAtEveryRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	s := testserver.SharedRedis(t)
	node := adapter.NewNode(newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout, o.ReadBufferSize, o.WriteBufferSize = patience, 4096, 4096 }).rdb)
	var scripts redistest.Scripts
	prefix := testserver.Unique()
	faulttest.Run(t, 64, func(t *testing.T, in *faulttest.Injector) driver.Backend {
		b, err := redis.New(scripts.Injected(node, in), &redis.Options{Prefix: prefix})
		if err != nil {
			t.Fatal(err)
		}
		return b
	})
}
