package bench_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-redsync/redsync/v4"
	syncrueidis "github.com/go-redsync/redsync/v4/redis/rueidis"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidiscompat"
	"github.com/redis/rueidis/rueidislock"

	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// TestThroughRueidis compares locks on one Redis server through rueidis, which pipelines the requests
// of concurrent goroutines.
func TestThroughRueidis(t *testing.T) {
	s := newServers(t, 1)
	addr := s.addrs()[0]
	r := newReport(t, "One server, through rueidis")
	ours := newPawlOn(t, adapter.New(rueidisClient(t, addr)))
	redsync := newRedsyncOnRueidis(t, addr)
	tracking, setpx := newRueidislock(t, addr, "rueidislock", false), newRueidislock(t, addr, "rueidislock, SET PX", true)
	plain, fenced := newRueidisFloor(t, addr, "floor", false), newRueidisFloor(t, addr, "fenced floor", true)
	all := []*peer{ours, redsync, tracking, setpx, plain, fenced}
	r.throughput("Lock and unlock through rueidis, nobody else wants the key", all, 1, 64)
	r.processor(s, "Processor time for that, per lock", all, 1, 64)
	for _, n := range []int{16, 64} {
		r.crowded(s.all[0], 1, n, 0, ours, redsync, tracking, setpx)
	}
}

func rueidisClient(t testing.TB, addr string) rueidis.Client {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// newRueidislock returns a peer for rueidislock on one server. By default, it learns that a key was
// released through Redis's invalidations for client-side caching.
func newRueidislock(t testing.TB, addr, name string, setpx bool) *peer {
	prefix := strings.NewReplacer(" ", "", ",", "").Replace(name)
	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: []string{addr}},
		KeyPrefix:    prefix, KeyMajority: 1, KeyValidity: ttl, FallbackSETPX: setpx,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(locker.Close)
	return &peer{name: name, keys: prefix + ":*", takes: []string{"set", "evalsha", "get", "del"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		_, cancel, err := locker.WithContext(ctx, key)
		if err != nil {
			return nil, 0, err
		}
		return func(context.Context) error { cancel(); return nil }, 0, nil
	}}
}

func newRedsyncOnRueidis(t testing.TB, addr string) *peer {
	rs := redsync.New(syncrueidis.NewPool(rueidiscompat.NewAdapter(rueidisClient(t, addr))))
	return redsyncPeer(rs, "redsync", redsync.WithExpiry(ttl), redsync.WithTries(1<<20))
}

var (
	luaCompareAndDelete = rueidis.NewLuaScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`)
	luaFenceAndSet      = rueidis.NewLuaScript(`local n = redis.call("incr", KEYS[2]) if redis.call("set", KEYS[1], ARGV[1], "NX", "PX", ARGV[2]) then return n end return 0`)
)

// newRueidisFloor is newFloor through rueidis.
func newRueidisFloor(t testing.TB, addr, name string, fenced bool) *peer {
	c := rueidisClient(t, addr)
	var next atomic.Uint64
	return &peer{name: name, keys: name + ":*", takes: []string{"set", "evalsha"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		k, value := name+":"+key, fmt.Sprintf("%032x", next.Add(1))
		var token uint64
		var err error
		if fenced {
			token, err = luaFenceAndSet.Exec(ctx, c, []string{k, k + ":fence"}, []string{value, fmt.Sprint(ttl.Milliseconds())}).AsUint64()
			if err == nil && token == 0 {
				err = errors.New("held")
			}
		} else {
			err = c.Do(ctx, c.B().Set().Key(k).Value(value).Nx().Px(ttl).Build()).Error() // fails with a nil reply if the key is held
		}
		if err != nil {
			return nil, 0, err
		}
		return func(ctx context.Context) error {
			return luaCompareAndDelete.Exec(ctx, c, []string{k}, []string{value}).Error()
		}, token, nil
	}}
}
