package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func TestAHandMadeLockExcludesPawl(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	if got := s.Do("SET", "lock:x", "me", "NX", "PX", "60000"); got != "OK" {
		t.Fatalf("SET NX of a free key: got %v, want OK", got)
	}
	for _, claim := range []driver.Claim{c.mutex("x"), {Key: "x", ID: c.ids.Next(), Weight: 1, Capacity: driver.Unlimited, TTL: time.Minute}} {
		_, err := c.Acquire(t.Context(), claim)
		var h *driver.HeldError
		if !errors.As(err, &h) || !h.Holder.Foreign || h.Holder.ID != "me" || h.Left <= 0 || h.Left > time.Minute {
			t.Errorf("Acquire of what a foreign client holds: got %#v, want a *HeldError that says so", err)
		}
	}
	st, err := c.Inspect(t.Context(), "x", driver.Query{Limit: 10, AllowStale: true})
	if err != nil || len(st.Holders) != 1 || !st.Holders[0].Foreign || !st.Holders[0].Held || st.Holders[0].ID != "me" {
		t.Errorf("Inspect: got %+v, %v, want the foreign holder me", st, err)
	}
	if n, err := newLocks(t, c.Backend, nil).Semaphore("x", 3).Available(t.Context()); n != 0 || err != nil {
		t.Errorf("permits beside a foreign holder: got %d, %v, want none", n, err)
	}

	// The usual release script for a Redis lock: compare and delete.
	const compareAndDelete = `if redis.call("get",KEYS[1]) == ARGV[1] then return redis.call("del",KEYS[1]) else return 0 end`
	if got := s.Do("EVAL", compareAndDelete, "1", "lock:x", "me"); got != int64(1) {
		t.Errorf("compare and delete: got %v, want 1", got)
	}
	held := c.must(t, c.mutex("x"))
	if got := s.Do("SET", "lock:x", "me", "NX", "PX", "5000"); got != nil {
		t.Errorf("SET NX of what pawl holds: got %v, want nothing", got)
	}
	if got := s.Do("EVAL", compareAndDelete, "1", "lock:x", "me"); got != int64(0) {
		t.Errorf("compare and delete of what pawl holds: got %v, want 0", got)
	}
	c.release(t, held)
	share := c.must(t, driver.Claim{Key: "x", ID: c.ids.Next(), Weight: 1, Capacity: 3, TTL: time.Minute})
	if got := s.Do("SET", "lock:x", "me", "NX", "PX", "5000"); got != nil {
		t.Errorf("SET NX of what pawl shares: got %v, want nothing", got)
	}
	c.release(t, share)

	// The same script can release a pawl lock, because the key's value identifies the whole grant.
	held = c.must(t, c.mutex("x"))
	value := fmt.Sprintf("%s:%d", held.ID, held.Grant.Token)
	if got := s.Do("EVAL", compareAndDelete, "1", "lock:x", value); got != int64(1) {
		t.Errorf("compare and delete of %q: got %v, want 1", value, got)
	}
}

// Another program takes the lock by force, and the work finishes before the next renewal. The release
// must report the loss, and leave the other program's key alone.
func TestDoTellsThatAnotherProgramTookTheLock(t *testing.T) {
	t.Parallel()
	one, three := startRedlock(t, 1), startRedlock(t, 3)
	for _, test := range []struct {
		name    string
		servers []*testserver.Redis
		b       driver.Backend
	}{
		{"one server", one.servers, newClient(t, one.addrs()[0]).Backend},
		{"a quorum", three.servers, quorumOf(t, nodesAt(t, three.addrs()), nil)},
	} {
		c := newLocks(t, test.b, nil)
		for _, taken := range []struct {
			how   string
			taken [][]any
			want  any
		}{
			{"deleted and taken", [][]any{{"DEL", "lock:k"}, {"SET", "lock:k", "x", "NX", "PX", "60000"}}, "x"},
			{"overwritten", [][]any{{"SET", "lock:k", "x"}}, "x"},
			{"deleted", [][]any{{"DEL", "lock:k"}}, nil},
		} {
			locks := map[string]*pawl.Lock{"mutex": c.Mutex("k")}
			if test.b.Traits().Counting {
				locks["semaphore"] = c.Semaphore("k", 2)
			}
			for name, lock := range locks {
				t.Run(test.name+"/"+name+"/"+taken.how, func(t *testing.T) {
					err := lock.Do(t.Context(), func(context.Context, *pawl.Lease) error {
						for _, s := range test.servers {
							polltest.Until(t, "a server that is late has granted too", func() bool { return s.Do("GET", "lock:k") != nil })
							for _, command := range taken.taken {
								s.Do(command...)
							}
						}
						return nil
					})
					if !errors.Is(err, pawl.ErrLost) {
						t.Errorf("Do: got %v, want ErrLost", err)
					}
					for _, s := range test.servers {
						if got := s.Do("GET", "lock:k"); got != taken.want {
							t.Errorf("the key after that: got %v, want %v", got, taken.want)
						}
						s.Do("DEL", "lock:k")
					}
				})
			}
		}
	}
}

func TestAForeignHolderIsWaitedFor(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for name, end := range map[string]func(){
		"released": func() {
			s.Do("SET", "lock:x", "me", "PX", "3600000")
			time.AfterFunc(100*time.Millisecond, func() { s.Try("DEL", "lock:x") })
		},
		"expires": func() { s.Do("SET", "lock:x", "me", "PX", "100") },
	} {
		t.Run(name, func(t *testing.T) {
			end()
			claim := c.mutex("x")
			g, err := c.lock(ctx, claim)
			if err != nil {
				t.Errorf("got %v, want a grant", err)
			}
			claim.Grant = g
			c.release(t, claim)
		})
	}
}

// The foreign holder sends no wake-up, and releases long before the waiter's next regular poll.
func TestAForeignLockThatIsFreedBeforeTheDeadlineIsAcquired(t *testing.T) {
	synctest.Test(t, freedInTime)
}

func freedInTime(t *testing.T) {
	var servers []*bufferedMiniredis
	var nodes []quorum.Node
	for i := range 3 {
		m := newMiniredis(t)
		b := adapter.New(dialMiniredis(t, m.Dial))
		t.Cleanup(func() { b.Close() })
		servers, nodes = append(servers, m), append(nodes, quorum.Node{Name: fmt.Sprint("n", i), Backend: b})
	}
	for name, test := range map[string]struct {
		servers []*bufferedMiniredis
		b       driver.Backend
	}{
		"one server": {servers[:1], nodes[0].Backend},
		"a quorum":   {servers, quorumOf(t, nodes, new(quorum.Options))},
	} {
		c := newLocks(t, test.b, nil)
		if err := c.Mutex("other").Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
			t.Fatal(err) // this first call only opens the connections
		}
		for _, limit := range []time.Duration{390 * time.Millisecond, 2 * time.Second} {
			for _, s := range test.servers {
				s.Set("lock:x", "me")
				s.SetTTL("lock:x", time.Minute)
			}
			free := time.AfterFunc(15*time.Millisecond, func() {
				for _, s := range test.servers {
					s.Del("lock:x")
				}
			})
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			lease, err := c.Mutex("x").Acquire(ctx)
			if err != nil {
				t.Errorf("%s: Acquire with %v: got %v, want a lease", name, limit, err)
			}
			lease.Release(t.Context())
			free.Stop()
			cancel()
		}
	}
}

func TestAKeyOfAnotherTypeHidesNoOther(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	for _, key := range []string{"a", "b", "c"} {
		c.must(t, c.mutex(key))
	}
	s.Do("SET", "pawl.line:{lock:b}", "junk")
	var held, bad []string
	for h, err := range c.List(t.Context(), "") {
		var typed *redis.TypeError
		switch {
		case err == nil:
			held = append(held, h.Key)
		case errors.As(err, &typed):
			bad = append(bad, h.Key)
		default:
			t.Errorf("List: got %v, want a *TypeError", err)
		}
	}
	slices.Sort(held)
	if !slices.Equal(held, []string{"a", "c"}) || !slices.Equal(bad, []string{"b"}) {
		t.Errorf("List: got %q, and errors for %q, want a and c, and an error for b", held, bad)
	}
}

func TestAKeyOfAnotherTypeIsLeftAlone(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	s.Do("RPUSH", "lock:jobs", "a", "b")
	_, err := c.Acquire(t.Context(), c.mutex("jobs"))
	var typed *redis.TypeError
	if !errors.As(err, &typed) || typed.Name != "lock:jobs" || !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("Acquire of a list: got %v, want a *TypeError that names it", err)
	}
	if got := s.Do("LRANGE", "lock:jobs", "0", "-1"); !reflect.DeepEqual(got, []any{"a", "b"}) {
		t.Errorf("the list after that: got %v, want it as before", got)
	}
	c.must(t, c.mutex("mine"))
	for h, err := range c.List(t.Context(), "") {
		if err != nil || h.Key != "mine" {
			t.Errorf("List: got %+v, %v, want mine only", h, err)
		}
	}
}
