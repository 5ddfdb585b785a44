package redistest

import (
	"cmp"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// Switchover swaps the roles of a master and its replica behind one address, as hosted services do.
// The old connections stay open. The very next renewal must reach the new master.
func Switchover(t *testing.T, connect func(t *testing.T, addr string) redis.Node) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	for _, version := range []string{"", "6.2", "8"} {
		t.Run(cmp.Or(version, "default"), func(t *testing.T) { switchover(t, version, connect) })
	}
}

func switchover(t *testing.T, version string, connect func(t *testing.T, addr string) redis.Node) {
	const args = "--repl-diskless-sync no"
	old := start(t, version, args)
	next := start(t, version, args+" --replicaof "+strings.Replace(old.Addr, ":", " ", 1))
	follows := func(s *testserver.Redis) {
		polltest.Until(t, "the replica follows", func() bool {
			return strings.Contains(s.Do("INFO", "replication").(string), "master_link_status:up")
		})
	}
	follows(next)
	address := testserver.StartProxy(t, old.Addr)
	backend := func(replicas int) driver.Backend {
		node := connect(t, address.Addr)
		fill(t, node)
		b, err := redis.New(node, &redis.Options{Durability: redis.Durability{Replicas: replicas, Timeout: time.Minute}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { b.Close() })
		return b
	}
	holders, rival := []driver.Backend{backend(0), backend(1)}, backend(0)
	claims := []driver.Claim{mutex("plain"), mutex("durable")}
	for i, b := range holders {
		var err error
		if claims[i].Grant, err = b.Acquire(patient(t), claims[i]); err != nil {
			t.Fatal(err)
		}
	}

	old.Do("FAILOVER")
	follows(old)
	address.Retarget(next.Addr)

	for i, b := range holders {
		c := claims[i]
		for range 8 { // several times, to cover different connections
			if _, err := b.Renew(patient(t), c); err != nil {
				t.Fatalf("Renew of %s: %v", c.Key, err)
			}
		}
		var err error
		polltest.Until(t, "the grace is over", func() bool {
			_, err = rival.Acquire(patient(t), mutex(c.Key))
			_, paused := errors.AsType[*redis.QuarantineError](err)
			return !paused
		})
		if !errors.Is(err, driver.ErrHeld) {
			t.Errorf("a rival for %s: got %v, want ErrHeld", c.Key, err)
		}
		if err := b.Release(patient(t), c); err != nil {
			t.Errorf("Release of %s: %v", c.Key, err)
		}
		if g, err := rival.Acquire(patient(t), mutex(c.Key)); err != nil || g.Token <= c.Grant.Token {
			t.Errorf("the next holder of %s: got %d, %v, want a token above %d", c.Key, g.Token, err, c.Grant.Token)
		}
	}
}

// fill opens so many pooled connections that a lease would expire if each renewal discarded only
// one.
func fill(t *testing.T, node redis.Node) {
	for range 16 {
		conn, err := node.Pin(patient(t), "k")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, on := range []redis.Evaluator{conn, node} {
			if _, err := on.Eval(patient(t), "return 1", []string{"k"}); err != nil {
				t.Fatal(err)
			}
		}
	}
}
