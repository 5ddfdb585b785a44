package goredis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func TestCheckFailsExactlyIfLocksDo(t *testing.T) {
	for _, version := range []string{"", "6.2"} {
		t.Run("Redis"+version, func(t *testing.T) {
			t.Parallel()
			s := testserver.StartRedis(t, testserver.RedisOptions{Version: version})
			rdb := dial(t, s.Addr)
			forceEviction(s)
			wantFault(t, "evicted keys", rdb, nil, "eviction")
			wantFault(t, "AllowEviction", rdb, &redis.Options{AllowEviction: true}, "")
			s.Do("CONFIG", "SET", "maxmemory", "0")
			wantFault(t, "no memory limit any more", rdb, nil, "")
			s.Do("CONFIG", "SET", "maxmemory-policy", "noeviction")
			s.Do("CONFIG", "SET", "maxmemory", "100mb")
			wantFault(t, "no eviction policy any more", rdb, nil, "")

			withoutRunID := dial(t, testserver.StartLookalike(t, s.Addr, func(words []string) []string {
				if words[0] == "EVAL" {
					words[1] = strings.NewReplacer("'INFO', 'server'", "'INFO', 'cpu'", "'INFO', section", "'INFO', 'cpu'").Replace(words[1])
				}
				return words
			}))
			s.Do("SCRIPT", "FLUSH")
			wantFault(t, "no run_id", withoutRunID, nil, "")
			wantFault(t, "a quarantine without a run_id", withoutRunID, &redis.Options{Quarantine: &roomy}, "quarantine")

			s.Do("CONFIG", "SET", "maxmemory", "1")
			wantFault(t, "a full server", rdb, nil, "refuses")
		})
	}
}

func TestCheckCoversEveryMaster(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: c.Addrs()})
	defer rdb.Close()
	tagged := &redis.Options{Prefix: "{tag}:"}
	wantFault(t, "a healthy cluster", rdb, nil, "")
	wantFault(t, "a plain client with a hash tag", dial(t, c.Master("tag").Addr), tagged, "")
	for _, master := range c.Nodes {
		wantFault(t, "a plain client", dial(t, master.Addr), nil, "refuses")
		forceEviction(master)
		wantFault(t, "one master has evicted keys", rdb, nil, "eviction")
		if master != c.Master("tag") {
			wantFault(t, "an unused master has evicted keys", rdb, tagged, "")
		}
		master.Do("CONFIG", "RESETSTAT")
		master.Do("FLUSHALL") // or it would count as new, and have a grace
	}
}

func TestCheckAcceptsAPlainClientOfAClustersOnlyMaster(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--cluster-enabled", "yes", "--cluster-port", testserver.FreePort(t)}})
	s.Do("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
	polltest.Until(t, "the cluster is up", func() bool { return strings.Contains(s.Do("CLUSTER", "INFO").(string), "cluster_state:ok") })
	wantFault(t, "no quarantine", dial(t, s.Addr), nil, "")
	wantFault(t, "a quarantine", dial(t, s.Addr), &redis.Options{Quarantine: &roomy}, "refuses")
}

// forceEviction leaves s with an eviction policy, evicted keys and free memory.
func forceEviction(s *testserver.Redis) {
	for i := range 20 {
		_, _ = s.Try("SET", fmt.Sprint("cached", i), "x") // a cluster node has only some of them
	}
	s.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	s.Do("CONFIG", "SET", "maxmemory", "1")
	s.Do("CONFIG", "SET", "maxmemory", "100mb")
}

// wantFault wants that locks fail and Check reports the fault id, or, if id is empty, neither.
func wantFault(t *testing.T, what string, rdb goredis.UniversalClient, o *redis.Options, id string) {
	t.Helper()
	for range 10 { // Check uses random keys
		got, all := checked(t, rdb, o)
		faults := slices.DeleteFunc(got, func(f string) bool { return !strings.HasPrefix(f, "fault ") })
		if strings.TrimPrefix(strings.Join(faults, ", "), "fault ") != id {
			t.Errorf("%s: got %+v, want the fault %q", what, all, id)
			break
		}
	}
	b, err := redis.New(adapter.NewNode(rdb), o)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for i := 0; i < 20 && err == nil; i++ {
		_, err = b.Acquire(ctx, driver.Claim{Key: testserver.Unique(), ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: roomy.MaxTTL})
	}
	if (err != nil) != (id != "") {
		t.Errorf("%s: Acquire: got %v, want it to agree with the fault %q", what, err, id)
	}
}
