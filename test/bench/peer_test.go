package bench_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	syncredis "github.com/go-redsync/redsync/v4/redis"
	syncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/quorum"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// ttl is the TTL of every peer's locks.
const ttl = pawl.DefaultTTL

// A peer is a lock library that is connected to its servers.
type peer struct {
	name  string
	keys  string   // the pattern that matches the Redis keys of its locks
	takes []string // the Redis commands that it sends to acquire

	backend driver.Backend // of pawl; nil for other libraries

	// lock waits for key, and returns a function that releases it. The token is 0 if the library has no
	// fencing tokens.
	lock func(ctx context.Context, key string) (unlock func(context.Context) error, token uint64, err error)
}

// quiet is a logger that keeps go-redis from logging every failed dial to a dead server.
type quiet struct{}

// Printf implements go-redis's logger interface.
func (quiet) Printf(context.Context, string, ...any) {}

// clients returns a go-redis client for each server. They are closed when the test ends.
func clients(t testing.TB, addrs []string, contexts bool) []*goredis.Client {
	var all []*goredis.Client
	for _, addr := range addrs {
		rdb := goredis.NewClient(&goredis.Options{Addr: addr, ContextTimeoutEnabled: contexts})
		t.Cleanup(func() { rdb.Close() })
		all = append(all, rdb)
	}
	return all
}

// newPawl returns a pawl client on a quorum of the servers, with default options.
func newPawl(t testing.TB, addrs []string) *peer {
	var nodes []quorum.Node
	for i, rdb := range clients(t, addrs, true) {
		b := adapter.New(rdb)
		t.Cleanup(func() { b.Close() })
		nodes = append(nodes, quorum.Node{Name: fmt.Sprint("n", i), Backend: b, Probe: adapter.Probe(rdb)})
	}
	q, err := quorum.New(nodes, &quorum.Options{MaxTTL: max(time.Minute, *pawlTTL)})
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, q)
}

// newPawlOn returns a pawl client on b, with default options.
func newPawlOn(t testing.TB, b driver.Backend) *peer {
	client, err := pawl.New(b, &pawl.Options{TTL: *pawlTTL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		b.Close()
	})
	return &peer{name: "pawl", backend: b, keys: "lock:*", takes: []string{"evalsha", "eval"}, lock: lockWith(client)}
}

func lockWith(client *pawl.Client) func(context.Context, string) (func(context.Context) error, uint64, error) {
	return func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		lease, err := client.Mutex(key).Acquire(ctx)
		if err != nil {
			return nil, 0, err
		}
		return lease.Release, lease.Token().Number, nil
	}
}

// newRedsync returns a peer for go-redsync. If contexts is set, its Redis clients honour context
// deadlines, as pawl's do. By default, go-redis ignores them.
func newRedsync(t testing.TB, addrs []string, name string, contexts bool, options ...redsync.Option) *peer {
	var pools []syncredis.Pool
	for _, rdb := range clients(t, addrs, contexts) {
		pools = append(pools, syncgoredis.NewPool(rdb))
	}
	options = append([]redsync.Option{redsync.WithExpiry(ttl), redsync.WithTries(1 << 20)}, options...)
	return redsyncPeer(redsync.New(pools...), name, options...)
}

func redsyncPeer(rs *redsync.Redsync, name string, options ...redsync.Option) *peer {
	prefix := name + ":"
	return &peer{name: name, keys: prefix + "*", takes: []string{"set"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		m := rs.NewMutex(prefix+key, options...)
		if err := m.LockContext(ctx); err != nil {
			return nil, 0, err
		}
		return func(ctx context.Context) error {
			ok, err := m.UnlockContext(ctx)
			if err == nil && !ok {
				err = fmt.Errorf("%s was not unlocked", key)
			}
			return err
		}, 0, nil
	}}
}

// takeFenced and freeFenced are the minimum server work for a lock that numbers its grants.
var (
	takeFenced = goredis.NewScript(`if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
local n = redis.call('INCR', KEYS[2])
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return n`)
	freeFenced = goredis.NewScript(`if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])`)
)

// newTwoScripts returns a lower bound for the cost of any lock library. It sends the scripts above to
// all servers concurrently, and waits for all replies. It has no quorum logic, retries, timing or
// renewals, and the servers' counters are not valid tokens.
func newTwoScripts(t testing.TB, addrs []string) *peer {
	all := clients(t, addrs, true)
	var ids atomic.Int64
	return &peer{name: "two scripts", keys: "floor:*", takes: []string{"evalsha", "eval"}, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		id := fmt.Sprint("floor/", ids.Add(1))
		send := func(ctx context.Context, script *goredis.Script, keys []string, args ...any) error {
			answers := make(chan error, len(all))
			for _, rdb := range all {
				go func() {
					n, err := script.Run(ctx, rdb, keys, args...).Int()
					if err == nil && n == 0 {
						err = fmt.Errorf("%s was not ours", key)
					}
					answers <- err
				}()
			}
			var failed error
			for range all {
				if err := <-answers; err != nil {
					failed = err
				}
			}
			return failed
		}
		if err := send(ctx, takeFenced, []string{"floor:" + key, "floor.fence:" + key}, id, ttl.Milliseconds()); err != nil {
			return nil, 0, err
		}
		return func(ctx context.Context) error { return send(ctx, freeFenced, []string{"floor:" + key}, id) }, 0, nil
	}}
}

// A guard checks the critical sections. It detects overlapping holders, and tokens that don't
// increase.
type guard struct {
	t      testing.TB
	mu     sync.Mutex
	inside map[string]bool   // guarded by mu
	last   map[string]uint64 // guarded by mu
}

func newGuard(t testing.TB) *guard {
	return &guard{t: t, inside: make(map[string]bool), last: make(map[string]uint64)}
}

func (g *guard) enter(p *peer, key string, token uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	name := p.name + "/" + key
	if g.inside[name] {
		g.t.Errorf("%s: two are inside", name)
	}
	g.inside[name] = true
	if token != 0 && token <= g.last[name] {
		g.t.Errorf("%s: token %d after %d", name, token, g.last[name])
	}
	g.last[name] = token
}

func (g *guard) leave(p *peer, key string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.inside, p.name+"/"+key)
}

// cycle acquires key, passes through the guard, and releases. It returns the latency of the acquire
// and of the release.
func (p *peer) cycle(g *guard, key string) (acquire, release time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	unlock, token, err := p.lock(ctx, key)
	if err != nil {
		return 0, 0, fmt.Errorf("%s: lock: %w", p.name, err)
	}
	had := time.Now()
	g.enter(p, key, token)
	g.leave(p, key)
	letting := time.Now()
	if err := unlock(ctx); err != nil {
		return 0, 0, fmt.Errorf("%s: unlock: %w", p.name, err)
	}
	return had.Sub(began), time.Since(letting), nil
}

// occupy calls inside while it holds key, and returns how long the acquire took.
func (p *peer) occupy(g *guard, key string, inside func()) (waited time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	unlock, token, err := p.lock(ctx, key)
	if err != nil {
		return 0, fmt.Errorf("%s: lock: %w", p.name, err)
	}
	waited = time.Since(began)
	g.enter(p, key, token)
	inside()
	g.leave(p, key)
	if err := unlock(ctx); err != nil {
		return 0, fmt.Errorf("%s: unlock: %w", p.name, err)
	}
	return waited, nil
}
