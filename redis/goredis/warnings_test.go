package goredis_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/logtest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func TestAHookThatRenamesKeysGetsAWarning(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	for _, test := range []struct {
		name, prefix, policy string
		want                 int
	}{
		{"a harmless hook", "", "noeviction", 0},
		{"a prefix", "app:", "noeviction", 1},
		{"a prefix on a server that may evict", "cache:", "allkeys-lru", 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			s.Do("CONFIG", "SET", "maxmemory-policy", test.policy)
			log, c := logtest.Capture(t), newClient(t, s.Addr)
			c.rdb.AddHook(prefixHook(test.prefix))
			b := adapter.New(c.rdb)
			defer b.Close()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if _, err := b.Acquire(ctx, c.mutex("private}é")); err != nil {
				t.Fatal(err)
			}
			if key := test.prefix + "lock:private%7Dé"; s.Do("EXISTS", key) != int64(1) {
				t.Errorf("got the keys %q, want %q", s.Do("KEYS", "*"), key)
			}
			got := log.Warnings()
			if len(got) != test.want {
				t.Errorf("got the warnings %q, want %d", got, test.want)
			}
			for _, warning := range got {
				if !strings.Contains(warning, "#hooks-that-prefix-keys") || strings.Contains(warning, "private") {
					t.Errorf("got %q, want the manual's section, and no lock name", warning)
				}
			}
		})
	}
}
