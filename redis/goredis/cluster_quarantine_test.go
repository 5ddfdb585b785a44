package goredis_test

import (
	"errors"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func TestAnExplicitQuarantineIsEnforcedOnACluster(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs(), ReadTimeout: patience})
	defer rdb.Close()
	node, ids := adapter.NewNode(rdb), driver.NewIdentity("test")
	expect := func(o *redis.Options, want error) {
		t.Helper()
		b, err := redis.New(node, o)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		for range 12 { // on all masters
			claim := driver.Claim{Key: testserver.Unique(), ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
			_, err := b.Acquire(t.Context(), claim)
			if !errors.Is(err, want) || retry.OutwaitsPause(err, 0, true) {
				t.Errorf("Acquire with the prefix %q: got %v, want %v at once", o.Prefix, err, want)
			}
		}
	}
	hour := &redis.Quarantine{MaxTTL: time.Hour}
	untagged, tagged := &redis.Options{Quarantine: hour}, &redis.Options{Prefix: "lock:{a}:", Quarantine: hour}
	expect(untagged, driver.ErrRefused)
	expect(tagged, driver.ErrRefused)
	expect(&redis.Options{}, nil)

	if err := redis.Bootstrap(t.Context(), node, untagged); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("Bootstrap without a hash tag: got %v, want ErrUnsupported", err)
	}
	if err := redis.Bootstrap(t.Context(), node, tagged); err != nil {
		t.Fatal(err)
	}
	expect(tagged, nil)
}
