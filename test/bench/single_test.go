package bench_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	goredis "github.com/redis/go-redis/v9"

	pawlredis "github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// TestSingle compares locks on one Redis server, through one client library.
func TestSingle(t *testing.T) {
	goredis.SetLogger(quiet{})
	s := newServers(t, 1)
	addrs := s.addrs()
	r := newReport(t, "One server")
	ours := newPawlOnOne(t, addrs)
	redsync := newRedsync(t, addrs, "redsync", false)
	islock := newRedislock(t, addrs)
	plain, fenced := newFloor(t, addrs, "floor", false), newFloor(t, addrs, "fenced floor", true)

	all := []*peer{ours, redsync, islock, plain, fenced}
	r.throughput("Lock and unlock, nobody else wants the key", all, 1, 64)
	r.processor(s, "Processor time for that, per lock", all, 1, 64)
}

// TestOneKey measures contention on one Redis key. Its subtests are named after the duration of each
// hold.
func TestOneKey(t *testing.T) {
	goredis.SetLogger(quiet{})
	for _, inside := range []time.Duration{0, time.Millisecond} {
		t.Run(inside.String(), func(t *testing.T) {
			s := newServers(t, 1)
			addrs := s.addrs()
			r := newReport(t, fmt.Sprint("Many want one key for ", inside))
			ours, redsync, islock := newPawlOnOne(t, addrs), newRedsync(t, addrs, "redsync", false), newRedislock(t, addrs)
			for _, n := range []int{16, 64} {
				r.crowded(s.all[0], 1, n, inside, ours, redsync, islock)
			}
			r.crowded(s.all[0], 8, 8, inside, ours, redsync, islock)
			// With one goroutine per process, every hand-over must go through the server.
			r.crowded(s.all[0], 8, 1, inside, newByHand(t, addrs), ours, islock)
		})
	}
}

// newPawlOnOne returns a pawl client on one server, with default options.
func newPawlOnOne(t testing.TB, addrs []string) *peer {
	return newPawlOn(t, adapter.New(clients(t, addrs, false)[0]))
}

const quarantinedPawl = "pawl-quarantine"

// quarantineOptions must match quarantineMs in throughput.mjs.
func quarantineOptions() *pawlredis.Options {
	return &pawlredis.Options{Quarantine: &pawlredis.Quarantine{MaxTTL: time.Minute}}
}

// newQuarantinedPawl is like newPawlOnOne, with a quarantine.
func newQuarantinedPawl(t testing.TB, addrs []string) *peer {
	b, err := pawlredis.New(adapter.NewNode(clients(t, addrs, false)[0]), quarantineOptions())
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, b)
}

// newRedislock returns a peer for bsm/redislock that retries every 5 ms. The library has no default
// interval, and its documentation uses longer ones.
func newRedislock(t testing.TB, addrs []string) *peer {
	locker := redislock.New(clients(t, addrs, false)[0])
	return &peer{name: "redislock", keys: "redislock:*", takes: []string{"set", "evalsha"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		lock, err := locker.Obtain(ctx, "redislock:"+key, ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(5 * time.Millisecond)})
		if err != nil {
			return nil, 0, err
		}
		return lock.Release, 0, nil
	}}
}

var (
	compareAndDelete = goredis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`)
	fenceAndSet      = goredis.NewScript(`local n = redis.call("incr", KEYS[2]) if redis.call("set", KEYS[1], ARGV[1], "NX", "PX", ARGV[2]) then return n end return 0`)
)

// newFloor returns a minimal handwritten lock, as a lower bound for the cost of any lock. It uses SET
// NX and a compare-and-delete, plus a counter if fenced is set. It does not wait.
func newFloor(t testing.TB, addrs []string, name string, fenced bool) *peer {
	rdb := clients(t, addrs, false)[0]
	var next atomic.Uint64
	return &peer{name: name, keys: name + ":*", takes: []string{"set", "evalsha"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		k, value := name+":"+key, fmt.Sprintf("%032x", next.Add(1))
		var token uint64
		var err error
		if fenced {
			token, err = fenceAndSet.Run(ctx, rdb, []string{k, k + ":fence"}, value, ttl.Milliseconds()).Uint64()
		} else {
			var ok bool
			if ok, err = rdb.SetNX(ctx, k, value, ttl).Result(); err == nil && !ok {
				err = errors.New("held")
			}
		}
		if err != nil {
			return nil, 0, err
		}
		return func(ctx context.Context) error {
			return compareAndDelete.Run(ctx, rdb, []string{k}, value).Err()
		}, token, nil
	}}
}

// freeAndWake releases the lock, and wakes one waiter by pushing an element onto the list.
var freeAndWake = goredis.NewScript(`if redis.call("get", KEYS[1]) ~= ARGV[1] then return 0 end
redis.call("del", KEYS[1], KEYS[2])
redis.call("lpush", KEYS[2], 1)
return redis.call("pexpire", KEYS[2], ARGV[2])`)

// newByHand returns the simplest lock that waits without polling. It tries SET NX, and blocks in BLPOP
// until the holder wakes one waiter. It has no queue, tokens or renewals.
func newByHand(t testing.TB, addrs []string) *peer {
	rdb := clients(t, addrs, false)[0]
	return &peer{name: "by hand", keys: "hand:*", takes: []string{"set", "evalsha"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		k, list, value := "hand:"+key, "hand:"+key+":wake", rand.Text()
		for {
			ok, err := rdb.SetNX(ctx, k, value, ttl).Result()
			if err != nil {
				return nil, 0, err
			}
			if ok {
				return func(ctx context.Context) error {
					return freeAndWake.Run(ctx, rdb, []string{k, list}, value, ttl.Milliseconds()).Err()
				}, 0, nil
			}
			if err := rdb.BLPop(ctx, time.Second, list).Err(); err != nil && !errors.Is(err, goredis.Nil) {
				return nil, 0, err
			}
		}
	}}
}
