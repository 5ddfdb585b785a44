package goredis_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

type tenantKey struct{}

// A tenantHook prefixes keys with the context's tenant, or else with its own value. It skips pipelines.
type tenantHook string

func (tenantHook) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (tenantHook) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}

func (h tenantHook) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		redistest.BlockIfAsked(ctx)
		prefix, ok := ctx.Value(tenantKey{}).(string)
		if !ok {
			prefix = string(h)
		}
		prefixHook(prefix).rewrite(cmd)
		return next(ctx, cmd)
	}
}

func TestNoBatchSkipsAPrefixHook(t *testing.T) {
	t.Parallel()
	redistest.PrefixHook(t, func(t *testing.T, addr string) redis.Node {
		rdb := newClient(t, addr, func(o *goredis.Options) { o.ReadTimeout = patience }).rdb
		rdb.AddHook(tenantHook("app:"))
		return adapter.NewNode(rdb)
	})
}

// The first lock has no tenant, so the check of rights.lua sees no renamed key.
func TestARenameIsNoticedAfterTheFirstCheck(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout = patience }).withoutRoll(t)
	c.rdb.AddHook(tenantHook(""))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, tenant := range []string{"", "a:"} {
		g, err := c.Acquire(context.WithValue(ctx, tenantKey{}, tenant), c.mutex("k"))
		if want := tenant != ""; err != nil || g.NoHandover != want {
			t.Errorf("tenant %q: got %+v, %v, want a grant whose NoHandover is %v", tenant, g, err, want)
		}
	}
}

func TestADurabilityMustPassThePrefixHook(t *testing.T) {
	t.Parallel()
	acquire := func(rdb goredis.UniversalClient) error {
		defer rdb.Close()
		rdb.AddHook(prefixHook("{app}:"))
		b, err := redis.New(adapter.NewNode(rdb), &redis.Options{NoQuarantine: true, Durability: redis.Durability{Replicas: 1}})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		_, err = b.Acquire(ctx, driver.Claim{Key: "k", ID: driver.NewIdentity("host:1").Next(), Weight: 1, Capacity: 1, TTL: pawl.DefaultTTL})
		return err
	}

	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 2, Steady: true})
	err := acquire(goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs(), ReadTimeout: patience}))
	if !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "Options.Prefix") {
		t.Errorf("on a cluster: got %v, want ErrUnsupported with advice", err)
	}

	single := testserver.StartRedis(t, testserver.RedisOptions{})
	err = acquire(goredis.NewClient(&goredis.Options{Addr: single.Addr, ReadTimeout: patience}))
	if !errors.As(err, new(*redis.DurabilityError)) {
		t.Errorf("on one server without a replica: got %v, want a DurabilityError", err)
	}
}
