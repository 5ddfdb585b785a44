package goredis_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAServerThatHasEvictedRefusesARejoin(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Do("SET", "cached", "page")
	s.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	s.Do("CONFIG", "SET", "maxmemory", "1")
	s.Do("GET", "cached")
	s.Do("CONFIG", "SET", "maxmemory", "100mb")
	node := nodesAt(t, []string{s.Addr})[0].Backend.(interface {
		Rejoin(context.Context, driver.Claim) (driver.Grant, error)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next() + "~1", Weight: 1, Capacity: 1, TTL: time.Minute, Floor: 20, Grant: driver.Grant{Token: 7}}
	if _, err := node.Rejoin(ctx, c); err == nil || !strings.Contains(err.Error(), "has evicted keys") {
		t.Errorf("Rejoin: got %v, want a refusal for the eviction", err)
	}
}
