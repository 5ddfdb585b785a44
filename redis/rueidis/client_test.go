package rueidis_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// patience is the timeout for anything that a test waits for.
const patience = time.Minute

// A client has its own connections and identity, so the server sees it as a separate process.
type client struct {
	driver.Backend
	ids *driver.Identity
}

func connect(t testing.TB, addr string, options ...func(*rueidis.ClientOption)) rueidis.Client {
	t.Helper()
	o := rueidis.ClientOption{InitAddress: []string{addr}}
	for _, set := range options {
		set(&o)
	}
	// By default the handshake times out after five seconds, and each connection gets a megabyte of
	// buffers, which is slow to allocate under the race detector.
	o.Dialer.Timeout = cmp.Or(o.Dialer.Timeout, patience)
	o.ReadBufferEachConn, o.WriteBufferEachConn = 16<<10, 16<<10
	c, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func newClient(t testing.TB, addr string) *client {
	return newClientOf(t, adapter.NewNode(connect(t, addr)), nil)
}

func newClientOf(t testing.TB, node redis.Node, o *redis.Options) *client {
	t.Helper()
	b, err := redis.New(node, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return &client{Backend: b, ids: driver.NewIdentity("host:1")}
}

func (c *client) mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: c.ids.Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
}

// must acquires claim or fails the test, and returns claim with its grant.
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
