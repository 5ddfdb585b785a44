package redistest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// Replaced promotes a replica while the old master keeps serving, and lets the client's greetings reach
// the new master before its other requests do.
func Replaced(t *testing.T, connect func(t *testing.T, addr string) redis.Node) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}

	// Each request leaves a lock that lasts an hour on the server that has run it.
	requests := map[string]func(driver.Backend, driver.Claim) (key string, err error){
		"renewal": func(b driver.Backend, c driver.Claim) (string, error) {
			_, err := b.Renew(patient(t), c)
			return c.Key, err
		},
		"downgrade": func(b driver.Backend, c driver.Claim) (string, error) {
			c.Downgrade, c.Capacity = true, 2
			_, err := b.Acquire(patient(t), c)
			return c.Key, err
		},
		"acquire": func(b driver.Backend, c driver.Claim) (string, error) {
			other := mutex("other")
			other.TTL = c.TTL
			_, err := b.Acquire(patient(t), other)
			return other.Key, err
		},
	}
	for name, request := range requests {
		t.Run(name+" on a pooled connection", func(t *testing.T) {
			t.Parallel()
			p := promote(t, connect)
			p.address.Retarget(p.next.Addr)

			key := p.send(t, request)
			if lasts(p.old, key) || !lasts(p.next, key) {
				t.Errorf("got the lock on the old master %t, and on the new one %t, want only the new one", lasts(p.old, key), lasts(p.next, key))
			}
		})

		// New connections reach the old master too, as behind a proxy that has split a shard by copying it.
		t.Run(name+" on the shard that was copied", func(t *testing.T) {
			t.Parallel()
			p := promote(t, connect)
			if key := p.send(t, request); !lasts(p.old, key) {
				t.Error("got no lock on the old master, want one")
			}
		})
	}
}

// A promotion has a client whose first roll is on the promoted server. All its other requests go through
// address, and its pool is full of connections to the old master.
type promotion struct {
	old, next *testserver.Redis
	address   *testserver.Proxy
	backend   driver.Backend
	held      driver.Claim // granted before the promotion
}

func promote(t *testing.T, connect func(t *testing.T, addr string) redis.Node) *promotion {
	const args = "--repl-diskless-sync no"
	p := &promotion{old: start(t, "", args), held: mutex("held")}
	p.next = start(t, "", args+" --replicaof "+strings.Replace(p.old.Addr, ":", " ", 1))
	polltest.Until(t, "the replica follows", func() bool {
		return strings.Contains(p.next.Do("INFO", "replication").(string), "master_link_status:up")
	})

	p.address = testserver.StartProxy(t, p.old.Addr)
	node := &splitNode{Node: connect(t, p.address.Addr), promoted: connect(t, p.next.Addr)}
	fill(t, node.Node)
	var err error
	if p.backend, err = redis.New(node, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.backend.Close() })

	p.old.SkipPauses()
	polltest.UntilNil(t, "the first grant", func() (err error) {
		p.held.Grant, err = p.backend.Acquire(patient(t), p.held)
		return err
	})
	polltest.Until(t, "the replica has the lock", func() bool { return p.next.Do("EXISTS", "lock:held") == int64(1) })

	p.next.Do("REPLICAOF", "NO", "ONE")
	p.next.SkipPauses()
	oldID := marker(p.old)[0]
	node.isSplit.Store(true)
	polltest.Until(t, "the client has checked in with the new master", func() bool {
		return marker(p.next)[0] != oldID && p.next.Do("ZCOUNT", rollKey, "-inf", "(0") == int64(0)
	})
	return p
}

// send sends request with a TTL of an hour, and returns its key. It repeats it only during a pause.
func (p *promotion) send(t *testing.T, request func(driver.Backend, driver.Claim) (string, error)) (key string) {
	c := p.held
	c.TTL = time.Hour
	var err error
	polltest.Until(t, "the pause is over", func() bool {
		key, err = request(p.backend, c)
		_, paused := errors.AsType[*redis.QuarantineError](err)
		return !paused
	})
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// lasts reports whether s has key for over half an hour.
func lasts(s *testserver.Redis, key string) bool {
	return s.Do("PTTL", "lock:"+key).(int64) > (30 * time.Minute).Milliseconds()
}

// A splitNode sends the requests for the first roll to the promoted server, once isSplit is set.
type splitNode struct {
	redis.Node
	promoted redis.Node
	isSplit  atomic.Bool
}

func (n *splitNode) nodeFor(keys []string) redis.Node {
	if n.isSplit.Load() && slices.Contains(keys, markerKey) {
		return n.promoted
	}
	return n.Node
}

// Eval implements redis.Node.
func (n *splitNode) Eval(ctx context.Context, script string, keys []string, args ...any) (any, error) {
	return n.nodeFor(keys).Eval(ctx, script, keys, args...)
}

// EvalSHA implements redis.Node.
func (n *splitNode) EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error) {
	return n.nodeFor(keys).EvalSHA(ctx, sha, keys, args...)
}
