package goredis_test

import (
	"context"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/logtest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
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

func TestAQuarantineThatIsNotEnforcedGetsAWarning(t *testing.T) {
	plain, onCluster := &redis.Quarantine{MaxTTL: time.Minute}, &redis.Quarantine{MaxTTL: time.Minute, OnCluster: true}
	for _, test := range []struct {
		name       string
		client     goredis.UniversalOptions
		quarantine *redis.Quarantine
		advice     string // "" for no warning
	}{
		{"one server", goredis.UniversalOptions{}, plain, ""},
		{"Sentinel", goredis.UniversalOptions{MasterName: "m"}, plain, ""},
		{"Sentinel with RouteRandomly", goredis.UniversalOptions{MasterName: "m", RouteRandomly: true}, plain, "NewFailoverClient"},
		{"Sentinel with RouteByLatency", goredis.UniversalOptions{MasterName: "m", RouteByLatency: true}, plain, "NewFailoverClient"},
		{"Cluster", goredis.UniversalOptions{IsClusterMode: true}, plain, "OnCluster"},
		{"Cluster with OnCluster", goredis.UniversalOptions{IsClusterMode: true}, onCluster, ""},
		{"Cluster without a quarantine", goredis.UniversalOptions{IsClusterMode: true}, nil, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.client.Addrs = []string{"127.0.0.1:" + testserver.FreePort(t)} // the warning needs no server
			log, rdb := logtest.Capture(t), goredis.NewUniversalClient(&test.client)
			defer rdb.Close()
			b, err := redis.New(adapter.NewNode(rdb), &redis.Options{Prefix: "lock:{a}:", Quarantine: test.quarantine})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			want := 1
			if test.advice == "" {
				want = 0
			}
			if got := log.Warnings(); len(got) != want || !strings.Contains(strings.Join(got, ""), test.advice) {
				t.Errorf("got the warnings %q, want %d with %q", got, want, test.advice)
			}
		})
	}
}
