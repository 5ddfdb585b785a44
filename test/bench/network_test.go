package bench_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var delay = flag.Duration("delay", time.Millisecond, "how late each request of TestEveryStore and TestMulti reaches a distant server")

// contenders is the number of goroutines per process in the concurrent workloads.
const contenders = 64

// A workload says how many processes and goroutines lock, and whether they all use one key.
type workload struct {
	name                  string
	processes, goroutines int
	oneKey                bool
}

var (
	freeKey     = workload{"free key", 1, 1, false}
	newKeys     = workload{"a new key for each lock", 1, 1, false}
	ownKeys     = workload{"64 goroutines, own keys", 1, contenders, false}
	oneKey      = workload{"64 goroutines, one key", 1, contenders, true}
	processes8  = workload{"8 processes, one key", 8, 1, true}
	processes64 = workload{"64 processes, one key", 64, 1, true}
)

// A match is a workload, and the name in makers of the lock that pawl is compared with.
type match struct {
	workload
	peer string
}

// A store says how to start a store's servers, and what to measure on them.
type store struct {
	name    string
	start   func(testing.TB) (addrs []string)
	durable func(testing.TB) (addrs []string) // starts servers that flush each write to a disk; may be nil
	local   bool                              // its address is a path
	fewKeys bool                              // TestMemory would take too long
	pawl    string                            // the name of pawl's backend in makers
	matches []match
}

var stores = []store{
	{name: "Redis", start: startRedis(1), pawl: "pawl", matches: []match{
		{freeKey, "redislock"}, {newKeys, "redislock"}, {ownKeys, "redislock"}, {oneKey, "redislock"}, {processes8, "by hand"}}},
	{name: "Redis with volatile-lru", start: startRedisWithPolicy, pawl: "pawl", matches: []match{
		{newKeys, "redislock"}}},
	{name: "rueidis", start: startRedis(1), pawl: "pawl on rueidis", matches: []match{
		{freeKey, "redsync on rueidis"}, {ownKeys, "redsync on rueidis"}}},
	{name: "Redlock", start: startRedis(5), pawl: "pawl on Redlock", matches: []match{
		{freeKey, "redsync, fail fast"}}},
	{name: "etcd", start: startEtcd, durable: startEtcdOnDisk, pawl: "pawl on etcd", matches: []match{
		{freeKey, "concurrency.Mutex"}, {oneKey, "concurrency.Mutex"}, {processes8, "concurrency.Mutex"}}},
	{name: "ZooKeeper", start: startZooKeeper, durable: startZooKeeperOnDisk, pawl: "pawl on ZooKeeper", matches: []match{
		{freeKey, "zk.Lock"}, {oneKey, "zk.Lock"}, {processes8, "zk.Lock"}, {processes64, "zk.Lock"}}},
	{name: "PostgreSQL", start: startPostgres, durable: startPostgresOnDisk, pawl: "pawl on PostgreSQL", matches: []match{
		{freeKey, "a row in PostgreSQL"}, {freeKey, "pg_advisory_lock"}, {processes8, "pg_advisory_lock"}}},
	{name: "MySQL", start: startMySQL, durable: startMySQLOnDisk, pawl: "pawl on MySQL", matches: []match{
		{freeKey, "a row in MySQL"}, {processes8, "GET_LOCK"}}},
	{name: "NATS", start: startNATS, pawl: "pawl on NATS", matches: []match{
		{freeKey, "a key in NATS"}, {processes8, "a key in NATS"}}},
	{name: "Kubernetes", start: startKubernetes, fewKeys: true, pawl: "pawl on Kubernetes", matches: []match{
		{freeKey, "a Lease"}}},
	{name: "S3", start: startS3, fewKeys: true, pawl: "pawl on S3", matches: []match{
		{freeKey, "an object"}}},
	{name: "HTTP", start: startHTTP, pawl: "pawl over HTTP", matches: []match{
		{freeKey, "pawl on Redis"}, {processes8, "pawl on Redis"}}},
	{name: "SQLite", start: startSQLite, local: true, pawl: "pawl on SQLite", matches: []match{
		{freeKey, "a row in SQLite"}}},
	{name: "files", start: func(t testing.TB) []string { return []string{t.TempDir()} }, local: true, pawl: "pawl on files", matches: []match{
		{freeKey, "flock(2)"}}},
}

func startRedis(n int) func(testing.TB) []string {
	return func(t testing.TB) []string { return newServers(t, n).addrs() }
}

func startRedisWithPolicy(t testing.TB) []string {
	return []string{testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"}}).Addr}
}

func startEtcd(t testing.TB) []string {
	return []string{testserver.StartEtcd(t, testserver.EtcdOptions{Current: true})[0].Addr}
}

func startZooKeeper(t testing.TB) []string { return zooKeeperWith(t) }

func zooKeeperWith(t testing.TB, settings ...string) []string {
	return []string{testserver.StartZooKeeper(t, 1, append(settings, fmt.Sprint("maxSessionTimeout=", 2*longTTL.Milliseconds()))...)[0].Addr}
}

// TestEveryStore compares pawl with a peer on each store: over loopback, with network latency, and
// with both latency and disk flushes. Its subtests are STORE/COLUMN/CASE.
func TestEveryStore(t *testing.T) {
	table := newReport(t, "Every store").table("pawl's rate as a multiple of the peer's, and a second",
		"store", "case", "peer", "loopback", fmt.Sprint(*delay, " of delay"), "delay and disk")
	for _, s := range stores {
		t.Run(s.name, func(t *testing.T) {
			cells := make([][3]string, len(s.matches))
			for column, way := range []struct {
				name  string
				start func(testing.TB) []string
				far   bool
			}{{"loopback", s.start, false}, {"delay", s.start, true}, {"disk", s.durable, true}} {
				if way.start == nil || way.far && s.local {
					continue
				}
				t.Run(way.name, func(t *testing.T) {
					addrs := way.start(t)
					if way.far && *delay > 0 {
						addrs = delayed(t, addrs)
					}
					for i, m := range s.matches {
						t.Run(m.name, func(t *testing.T) { cells[i][column] = m.compare(t, s.pawl, addrs) })
					}
				})
			}
			for i, m := range s.matches {
				table.row(s.name, m.name, m.peer, cells[i][0], cells[i][1], cells[i][2])
			}
		})
	}
}

// delayed returns the addresses of proxies that delay each request to the servers at addrs.
func delayed(t testing.TB, addrs []string) (far []string) {
	for _, addr := range addrs {
		proxy := testserver.StartProxy(t, addr)
		proxy.Delay(testserver.Requests, *delay)
		far = append(far, proxy.Addr)
	}
	return far
}

// compare runs pawl and the peer alternately. It returns a table cell with the median ratio of their
// rates, and pawl's median rate.
func (m match) compare(t testing.TB, pawl string, addrs []string) string {
	turns := [2]func() float64{m.turn(t, pawl, addrs), m.turn(t, m.peer, addrs)}
	var ratios, ours []float64
	for round := range *rounds {
		var rates [2]float64
		for i := range turns {
			i = (i + round) % len(turns) // rotate the order in each round
			rates[i] = turns[i]()
		}
		ratios, ours = append(ratios, rates[0]/rates[1]), append(ours, rates[0])
	}
	return fmt.Sprintf("%.2f (%.0f)", median(ratios), median(ours))
}

// turn returns a function that runs the workload for one period on new keys. That function returns the
// locks per second or, for a workload on one key, the hand-overs per second.
func (w workload) turn(t testing.TB, maker string, addrs []string) func() float64 {
	r, p := &report{t: t, guard: newGuard(t)}, makers[maker](t, addrs)
	if w == newKeys {
		lock := p.lock
		p.lock = func(ctx context.Context, _ string) (func(context.Context) error, uint64, error) {
			unlock, _, err := lock(ctx, "order/"+rand.Text())
			return unlock, 0, err // tokens of different keys have no order
		}
		for range 100 { // warm up, because pawl's first keys are cheaper than later ones
			warm(t, p, r.guard, 1)
		}
	}
	warm(t, p, r.guard, w.goroutines)
	return func() float64 {
		switch key := rand.Text()[:8]; {
		case !w.oneKey:
			return r.rate(p, key, w.goroutines)
		case w.processes == 1:
			return r.count(p, []share{rush(t, r.guard, p, key, w.goroutines, 0)}, 0).handOvers
		default:
			return r.count(p, r.processes(maker, addrs, slices.Repeat([]string{key}, w.processes), w.goroutines, 0, func() {}), 0).handOvers
		}
	}
}
