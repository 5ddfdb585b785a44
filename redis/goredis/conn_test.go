package goredis_test

import (
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// The first logins of a client write to its options, if the server has no maintenance notifications.
func TestPinnedConnectionsLogInWithoutADataRace(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	for range 20 {
		rdb := goredis.NewClient(&goredis.Options{Addr: s.Addr, DialTimeout: patience, ReadTimeout: patience})
		node := adapter.NewNode(rdb)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				conn, err := node.Pin(t.Context(), "k")
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()
				if got, err := conn.Eval(t.Context(), "return 1", nil); got != int64(1) {
					t.Errorf("got %v, %v, want 1", got, err)
				}
			})
		}
		all.Wait()
		rdb.Close()
	}
}
