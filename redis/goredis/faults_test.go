package goredis_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// With default options, a go-redis cluster client waits for its own timeout. The backend must still
// return at the context's deadline.
func TestCallsToAFrozenClusterReturnAtTheDeadline(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--cluster-enabled", "yes", "--cluster-port", testserver.FreePort(t)}})
	s.Do("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
	polltest.Until(t, "the cluster is up", func() bool {
		return strings.Contains(s.Do("CLUSTER", "INFO").(string), "cluster_state:ok")
	})
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{s.Addr}, ReadTimeout: patience})
	defer rdb.Close()
	c := &client{Backend: adapter.New(rdb), ids: driver.NewIdentity("t")}
	defer c.Close()
	held := c.must(t, c.mutex("held"))
	s.Stop()
	defer s.Continue()
	for name, call := range map[string]func(context.Context) error{
		"Acquire": func(ctx context.Context) error { _, err := c.Acquire(ctx, c.mutex("k")); return err },
		"Release": func(ctx context.Context) error { return c.Release(ctx, held) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			began := time.Now()
			err := call(ctx)
			cancel()
			if took := time.Since(began); took > patience/2 || err == nil {
				t.Errorf("got %v after %v, want an error after 100ms", err, took)
			}
		})
	}
}

func TestAFullServerStillRenewsAndReleases(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	held := c.must(t, c.mutex("k"))
	share := c.must(t, driver.Claim{Key: "s", ID: c.ids.Next(), Weight: 1, Capacity: 2, TTL: time.Minute})
	forced := c.must(t, c.mutex("f"))
	s.Do("CONFIG", "SET", "maxmemory", "1")
	_, err := c.Acquire(t.Context(), c.mutex("other"))
	if !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "OOM") {
		t.Errorf("Acquire on a full server: got %v, want ErrRefused and the server's OOM", err)
	}
	for _, claim := range []driver.Claim{held, share} {
		if _, err := c.Renew(t.Context(), claim); err != nil {
			t.Errorf("Renew of %q on a full server: %v", claim.Key, err)
		}
		if _, err := c.Inspect(t.Context(), claim.Key, driver.Query{Limit: 1, AllowStale: true}); err != nil {
			t.Errorf("Inspect of %q on a full server: %v", claim.Key, err)
		}
		c.release(t, claim)
	}
	if err := c.Revoke(t.Context(), "f", forced.ID, driver.Notice{Force: true}); err != nil {
		t.Errorf("Revoke on a full server: %v", err)
	}
}

func TestAReplicaRefuses(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	held := c.must(t, c.mutex("k"))
	s.Do("REPLICAOF", "127.0.0.1", "1") // no server listens on that port
	_, errAcquire := c.Acquire(t.Context(), c.mutex("x"))
	_, errRenew := c.Renew(t.Context(), held)
	for i, err := range []error{errAcquire, errRenew, c.Release(t.Context(), held)} {
		if !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "READONLY") {
			t.Errorf("call %d on a replica: got %v, want ErrRefused and READONLY", i, err)
		}
	}
}

func TestAServerThatIsNotThereRefuses(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.DialerRetries = 1 })
	s.Kill()
	_, err := c.Acquire(t.Context(), c.mutex("k"))
	if !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire: got %v, want ErrRefused", err)
	}
	s.Start()
	s.Do("FLUSHALL") // skips the grace
	c.release(t, c.must(t, c.mutex("k")))
	c.rdb.Close()
	if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrClosed) || !errors.Is(err, goredis.ErrClosed) {
		t.Errorf("Acquire with a closed client: got %v, want ErrClosed", err)
	}
}
