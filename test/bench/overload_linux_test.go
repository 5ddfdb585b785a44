package bench_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/bsm/redislock"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

var stay = flag.Bool("stay", false, "in TestOverload, Go's semaphore waiters stay queued until their deadline, as a control")

const overloadDelay = 10 * time.Millisecond

// An overloadedKey is a kind of lock, and how long each caller holds it.
type overloadedKey struct {
	name    string
	permits int
	hold    time.Duration
}

// An overloadRun is one load on a new key, from a new client.
type overloadRun struct {
	*testing.T
	overloadedKey
	servers []string
	proxies map[string]*testserver.Proxy // by server
	wait    time.Duration
	calls   []shareCall
}

// TestOverload lets callers arrive at a multiple of a key's capacity. Each waits for up to one period.
// The first two periods fill the queue, and the next three count. The capacity is what the same library
// grants while callers queue, but none has given up yet. The subtests are KIND/CLIENT.
func TestOverload(t *testing.T) {
	if *installed == "" {
		t.Skip("make bench-overload runs it")
	}
	goredis.SetLogger(quiet{})
	table := newReport(t, "Overload").table("grants as a share of the capacity, or of a lower demand. Lists have a figure for each demand",
		"lock", "client", "capacity a second", "at 0.7 times", "at 1.5", "at 10", "timeouts that blame the store", "connections opened")
	mutex, semaphore := overloadedKey{"mutex", 1, 20 * time.Millisecond}, overloadedKey{"semaphore", 4, 100 * time.Millisecond}
	for _, row := range []struct {
		key    overloadedKey
		client string
		start  func(testing.TB) []string
		play   func(*overloadRun)
	}{
		{mutex, "Go", startRedis(1), overloadPawl(made("pawl"))},
		{mutex, "redislock", startRedis(1), overloadRedislock},
		{mutex, "Python", startRedis(1), overloadProcess(inPython("pawl"))},
		{mutex, "redis-py", startRedis(1), overloadProcess(inPython("redis-py"))},
		{mutex, "Node", startRedis(1), overloadProcess(inNode("pawl"))},
		{mutex, "redis-semaphore", startRedis(1), overloadProcess(inNode("redis-semaphore"))},
		{mutex, "Go on PostgreSQL", startPostgres, overloadPawl(made("pawl on PostgreSQL"))},
		{mutex, "Go on etcd", startEtcd, overloadPawl(made("pawl on etcd"))},
		{semaphore, "Go", startRedis(1), overloadPawl(made("pawl"))},
		{semaphore, "Go on rueidis", startRedis(1), overloadPawl(made("pawl on rueidis"))},
		{semaphore, "Go on Sentinel", startSentinel, overloadPawl(onSentinel(redis.Durability{}))},
		{semaphore, "Go with Durability", startSentinel, overloadPawl(onSentinel(redis.Durability{Replicas: 1}))},
		{semaphore, "Go on Cluster", startCluster, overloadPawl(onCluster)},
		{semaphore, "Go, first in a Multi", startRedis(1), overloadPawl(made("pawl"), "z")},
		{semaphore, "Go, last in a Multi", startRedis(1), overloadPawl(made("pawl"), "a")},
		{semaphore, "Python", startRedis(1), overloadProcess(inPython("pawl"))},
		{semaphore, "Node", startRedis(1), overloadProcess(inNode("pawl"))},
		{semaphore, "Node with a signal", startRedis(1), overloadProcess(inNode("pawl-signal"))},
		{semaphore, "redis-semaphore", startRedis(1), overloadProcess(inNode("redis-semaphore"))},
	} {
		t.Run(row.key.name+"/"+row.client, func(t *testing.T) {
			table.row(append([]any{row.key.name, row.client}, row.key.measure(t, row.start(t), row.play)...)...)
		})
	}
}

// measure returns the figures of one row.
func (k overloadedKey) measure(t *testing.T, servers []string, play func(*overloadRun)) []any {
	run := func(perSecond float64, length, wait time.Duration) *overloadRun {
		r := &overloadRun{overloadedKey: k, servers: servers, proxies: map[string]*testserver.Proxy{}, wait: wait, calls: steadyCalls(perSecond, length, k.hold)}
		t.Run("load", func(t *testing.T) { // closes the client at its end
			r.T = t
			for _, server := range servers {
				r.proxies[server] = testserver.StartProxy(t, server)
				r.proxies[server].Delay(testserver.Requests, overloadDelay)
			}
			play(r)
		})
		return r
	}
	withoutLatency := float64(k.permits) / k.hold.Seconds()
	capacity := run(1.2*withoutLatency, 3**period, 3**period).grantsASecond(*period, 3**period)
	if capacity == 0 {
		t.Fatal("got no grant without a timeout")
	}
	cells := []any{fmt.Sprintf("%.0f", capacity)}
	var blamed, connections []string
	for _, demand := range []float64{0.7, 1.5, 10} {
		r := run(demand*capacity, 5**period, *period)
		cells = append(cells, fmt.Sprintf("%.0f %%", 100*r.grantsASecond(2**period, 5**period)/capacity/min(demand, 1)))
		blamed, connections = append(blamed, fmt.Sprint(r.blamedStore())), append(connections, fmt.Sprint(r.connections()))
	}
	return append(cells, strings.Join(blamed, ", "), strings.Join(connections, ", "))
}

func (r *overloadRun) grantsASecond(from, to time.Duration) (grants float64) {
	for _, c := range r.calls {
		if from <= c.Granted && c.Granted < to {
			grants++
		}
	}
	return grants / (to - from).Seconds()
}

func (r *overloadRun) blamedStore() (n int) {
	for _, c := range r.calls {
		if c.BlamedStore {
			n++
		}
	}
	return n
}

func (r *overloadRun) connections() (n int64) {
	for _, proxy := range r.proxies {
		n += proxy.Accepted()
	}
	return n
}

// addr returns the delayed address of the first server, and dial reaches any server with the delay.
func (r *overloadRun) addr() string { return r.proxies[r.servers[0]].Addr }

func (r *overloadRun) dial(ctx context.Context, network, server string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, r.proxies[server].Addr)
}

func overloadProcess(command []string) func(*overloadRun) {
	return func(r *overloadRun) { playInProcess(r.T, command, r.addr(), r.permits, r.wait, r.calls) }
}

func overloadRedislock(r *overloadRun) {
	p, key := newRedislock(r, []string{r.addr()}), rand.Text()
	playInGo(r.T, func(ctx context.Context, _ bool) (func() error, error) {
		unlock, _, err := p.lock(ctx, key)
		if errors.Is(err, redislock.ErrNotObtained) || errors.Is(err, context.DeadlineExceeded) {
			err = pawl.ErrHeld // redislock reports both for a held key
		}
		return func() error { return unlock(r.Context()) }, err
	}, r.wait, r.calls)
}

// overloadPawl locks a key that begins with k. Given a prefix, it does so in a Multi with an uncontended key.
func overloadPawl(open func(*overloadRun) driver.Backend, otherPrefix ...string) func(*overloadRun) {
	return func(r *overloadRun) {
		b := open(r)
		if *stay {
			b = staysQueued{b}
		}
		client, err := pawl.New(b, nil)
		if err != nil {
			r.Fatal(err)
		}
		defer client.Close()
		lock := client.Semaphore("k"+rand.Text(), r.permits)
		playInGo(r.T, func(ctx context.Context, _ bool) (func() error, error) {
			if len(otherPrefix) > 0 {
				leases, err := client.Multi(lock, client.Mutex(otherPrefix[0]+rand.Text())).Acquire(ctx)
				return func() error { return leases.Release(ctx) }, err
			}
			lease, err := lock.Acquire(ctx)
			return func() error { return lease.Release(ctx) }, err
		}, r.wait, r.calls)
	}
}

type staysQueued struct{ driver.Backend }

func (b staysQueued) Traits() driver.Traits {
	t := b.Backend.Traits()
	t.SingleRoundTrip = false
	return t
}

func made(maker string) func(*overloadRun) driver.Backend {
	return func(r *overloadRun) driver.Backend { return makers[maker](r, []string{r.addr()}).backend }
}

// startSentinel returns a sentinel, and then its master.
func startSentinel(t testing.TB) []string {
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
	return append(s.Addrs(), s.Servers[0].Addr)
}

func onSentinel(d redis.Durability) func(*overloadRun) driver.Backend {
	return func(r *overloadRun) driver.Backend {
		return r.backendOn(goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: r.servers[:1], Dialer: r.dial}), d)
	}
}

func startCluster(t testing.TB) []string {
	return testserver.StartCluster(t, testserver.ClusterOptions{Steady: true}).Addrs()
}

// onCluster has the pool size of a redis+cluster URL. go-redis's default is too small for these requests.
func onCluster(r *overloadRun) driver.Backend {
	return r.backendOn(goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: r.servers, Dialer: r.dial, PoolSize: 64}), redis.Durability{})
}

func (r *overloadRun) backendOn(rdb goredis.UniversalClient, d redis.Durability) driver.Backend {
	b, err := redis.New(adapter.NewNode(rdb), &redis.Options{Durability: d})
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() {
		b.Close()
		rdb.Close()
	})
	return b
}
