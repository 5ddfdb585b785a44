package goredis_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// The tokens are an hour ahead of all clocks, as if the clocks had been set back. Two of the three
// nodes know the last token. One of them loses it and is reseeded, and then the other dies. The next
// token must still be higher. Until it is reseeded, the node that lost the token must grant nothing,
// however long that takes.
func TestTokensRiseWhateverTheClocksDoOnceANodeIsReseeded(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	r := startRedlock(t, 3)
	addrs, third := r.addrs(), testserver.StartProxy(t, r.servers[2].Addr)
	addrs[2] = third.Addr
	strict := roomy
	strict.Reseeded = true
	o := &redis.Options{Quarantine: &strict}
	servers := make([]redis.Node, 3)
	for i, addr := range addrs {
		rdb := goredis.NewClient(&goredis.Options{Addr: addr, ContextTimeoutEnabled: true})
		t.Cleanup(func() { rdb.Close() })
		servers[i] = adapter.NewNode(rdb)
		if err := redis.Bootstrap(t.Context(), servers[i], o); err != nil {
			t.Fatal(err)
		}
	}
	reseed := func(ctx context.Context, i int) error {
		return redis.Reseed(ctx, servers[i], slices.Concat(servers[:i], servers[i+1:]), o)
	}
	if err := reseed(t.Context(), 1); err != nil {
		t.Errorf("Reseed of a server that remembers: got %v, want nil", err)
	}
	nodes := nodesWith(t, addrs, o)
	for i := range nodes {
		nodes[i].Reseed = func(ctx context.Context) error { return reseed(ctx, i) }
	}
	q := quorumOf(t, nodes, nil)
	ids := driver.NewIdentity("t")
	acquire := func() driver.Claim {
		t.Helper()
		c := driver.Claim{Key: "k/{x}%", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: strict.MaxTTL}
		var err error
		if c.Grant, err = q.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		return c
	}

	third.Refuse()
	third.Reset()
	held := acquire()
	held.Floor = uint64(time.Now().Add(time.Hour).UnixMicro())
	if _, err := q.Renew(t.Context(), held); err != nil {
		t.Fatal(err)
	}
	if err := q.Release(t.Context(), held); err != nil {
		t.Fatal(err)
	}
	last := acquire()
	if last.Grant.Token <= held.Floor {
		t.Fatalf("token after a floor of %d: got %d, want more", held.Floor, last.Grant.Token)
	}
	if err := q.Release(t.Context(), last); err != nil {
		t.Fatal(err)
	}

	r.servers[1].Do("FLUSHALL")
	one := &client{Backend: nodes[1].Backend, ids: ids}
	refusedFor(t, one, "other") // starts the quarantine
	age(r.servers[1], strict.MaxTTL+strict.Slack)
	polltest.Until(t, "all leases of before have ended", func() bool { return refusedFor(t, one, "other") == 0 })
	if err := reseed(t.Context(), 1); !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Reseed with one other node of two: got %v, want ErrRefused", err)
	}

	third.Heal()
	polltest.Until(t, "the node is reseeded", func() bool { return reseed(t.Context(), 1) == nil })
	r.servers[0].Kill() // the only node that still has the token from the grant itself
	q = quorumOf(t, nodes, nil)
	if next := acquire(); next.Grant.Token <= last.Grant.Token {
		t.Errorf("token of a node that was reseeded and one that was not there: got %d, want more than %d", next.Grant.Token, last.Grant.Token)
	}
}
