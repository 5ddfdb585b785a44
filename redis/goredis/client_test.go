package goredis_test

import (
	"context"
	"errors"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// patience is the timeout for anything that a test waits for.
const patience = time.Minute

// A client has its own connections and identity, so the server sees it as a separate process.
type client struct {
	driver.Backend
	rdb *goredis.Client
	ids *driver.Identity
}

func newClient(t testing.TB, addr string, options ...func(*goredis.Options)) *client {
	o := &goredis.Options{Addr: addr}
	for _, set := range options {
		set(o)
	}
	rdb := goredis.NewClient(o)
	c := &client{Backend: adapter.New(rdb), rdb: rdb, ids: driver.NewIdentity("host:1")}
	t.Cleanup(func() {
		c.Close()
		rdb.Close()
	})
	return c
}

// withoutRoll replaces the backend of c by one without a quarantine, which sends only the test's requests.
func (c *client) withoutRoll(t testing.TB) *client {
	c.Close()
	b, err := redis.New(adapter.NewNode(c.rdb), &redis.Options{NoQuarantine: true})
	if err != nil {
		t.Fatal(err)
	}
	c.Backend = b
	return c
}

func (c *client) mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: c.ids.Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
}

// lock waits in the queue until claim is granted.
func (c *client) lock(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
	claim.Queue = true
	for {
		g, err := c.Acquire(ctx, claim)
		var h *driver.HeldError
		if !errors.As(err, &h) {
			return g, err
		}
		if err := c.Wait(ctx, claim, h); err != nil {
			return g, err
		}
	}
}

// meet acquires and releases a lock, so that the client learns the server's clock, and that it has all
// permissions.
func (c *client) meet(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	claim := c.mutex("met")
	var err error
	if claim.Grant, err = c.Acquire(ctx, claim); err != nil {
		t.Fatal(err)
	}
	c.release(t, claim)
}

func (c *client) must(t testing.TB, claim driver.Claim) driver.Claim {
	t.Helper()
	g, err := c.Acquire(t.Context(), claim)
	if err != nil {
		t.Fatalf("Acquire of %q: %v", claim.Key, err)
	}
	claim.Grant = g
	return claim
}

func (c *client) release(t testing.TB, claim driver.Claim) {
	t.Helper()
	if err := c.Release(t.Context(), claim); err != nil {
		t.Errorf("Release of %q: %v", claim.Key, err)
	}
}
