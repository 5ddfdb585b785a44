package goredis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

func TestURLs(t *testing.T) { redistest.URLs(t, adapter.Opener()) }

func TestSettings(t *testing.T) {
	t.Parallel()
	redistest.Settings(t, adapter.Opener())
}

func TestTheWireFails(t *testing.T) {
	t.Parallel()
	redistest.Wire(t, adapter.Opener())
}

func TestALockSurvivesASwitchover(t *testing.T) {
	t.Parallel()
	redistest.Switchover(t, func(t *testing.T, addr string) redis.Node {
		return adapter.NewNode(newClient(t, addr, func(o *goredis.Options) { o.PoolSize = 20 }).rdb)
	})
}
