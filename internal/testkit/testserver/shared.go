package testserver

import (
	"context"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

// SharedEtcd returns the etcd that the tests of the package share. See [Shared].
func SharedEtcd(t testing.TB, current bool) *Etcd {
	t.Helper()
	e := *Shared(t, fmt.Sprint("etcd, current: ", current), func(t testing.TB) *Etcd { return StartEtcd(t, EtcdOptions{Current: current})[0] })
	e.process = e.sharedWith(t)
	return &e
}

// SharedZooKeeper returns the ZooKeeper that the tests of the package share. See [Shared].
func SharedZooKeeper(t testing.TB) *ZooKeeper {
	t.Helper()
	z := *Shared(t, "ZooKeeper", func(t testing.TB) *ZooKeeper { return StartZooKeeper(t, 1)[0] })
	z.process = z.sharedWith(t)
	return &z
}

// SharedNATS returns the NATS server that the tests of the package share. See [Shared].
func SharedNATS(t testing.TB) *NATS {
	t.Helper()
	n := *Shared(t, "NATS", func(t testing.TB) *NATS { return StartNATS(t, 1)[0] })
	n.process = n.sharedWith(t)
	return &n
}

// SharedRedis returns the Redis that the tests of the package share. See [Shared].
func SharedRedis(t testing.TB) *Redis {
	t.Helper()
	r := *Shared(t, "Redis", func(t testing.TB) *Redis { return StartRedis(t, RedisOptions{}) })
	r.process = r.sharedWith(t)
	return &r
}

// SharedPostgres returns the PostgreSQL server that the tests of the package share. See [Shared].
func SharedPostgres(t testing.TB) *Database {
	t.Helper()
	return Shared(t, "PostgreSQL", StartPostgres).sharedWith(t)
}

// SharedMariaDB returns the MariaDB server that the tests of the package share. See [Shared].
func SharedMariaDB(t testing.TB) *Database {
	t.Helper()
	return Shared(t, "MariaDB", func(t testing.TB) *Database { return StartMariaDB(t, "--max-connections=500") }).sharedWith(t)
}

// SharedMySQL returns the MySQL server that the tests of the package share. See [Shared].
func SharedMySQL(t testing.TB) *Database {
	t.Helper()
	return Shared(t, "MySQL", func(t testing.TB) *Database { return StartMySQL(t, "--max-connections=500") }).sharedWith(t)
}

// Shared calls start for the first test of the package that asks for name, and returns the same value
// to all later ones. The cleanups of start run after the last test, so TestMain must call [Run]. If
// start skips or fails its test, the next test tries again.
//
// Each test must use its own keys: see [Unique]. A test that kills, stops or configures a server, or
// counts all its requests, must start its own server.
func Shared[T any](t testing.TB, name string, start func(testing.TB) T) T {
	t.Helper()
	e := shared.entry(t, name)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.value == nil {
		owner := &packageTB{TB: t}
		defer owner.started.Store(true)
		e.value = start(owner)
	}
	return e.value.(T)
}

var uniques atomic.Int64

// Unique returns a name of lowercase letters and digits that is unique in this process, and is not a
// prefix of another such name. Use it for a prefix, a bucket or a database on a shared server.
func Unique() string { return fmt.Sprintf("t%06d", uniques.Add(1)) }

// shared holds the servers that the tests of this process share.
var shared sharedServers

type sharedServers struct {
	failed atomic.Bool // whether any test failed; set when the run has ended

	mu       sync.Mutex
	entries  map[string]*sharedEntry // guarded by mu; nil outside Run
	cleanups []func()                // guarded by mu
}

type sharedEntry struct {
	mu    sync.Mutex // held while the server starts; lock it before sharedServers.mu
	value any
}

func (s *sharedServers) open() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = make(map[string]*sharedEntry)
}

func (s *sharedServers) entry(t testing.TB, name string) *sharedEntry {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries == nil {
		t.Fatalf("nothing would end the shared %s: let TestMain call os.Exit(testserver.Run(m))", name)
	}
	if s.entries[name] == nil {
		s.entries[name] = new(sharedEntry)
	}
	return s.entries[name]
}

func (s *sharedServers) close(failed bool) {
	s.failed.Store(failed)
	s.mu.Lock()
	cleanups := s.cleanups
	s.entries, s.cleanups = nil, nil
	s.mu.Unlock()
	for _, f := range slices.Backward(cleanups) {
		f()
	}
}

// A packageTB wraps the test that starts a shared server, so that the server's cleanups run after the
// package's last test.
type packageTB struct {
	testing.TB
	started atomic.Bool // the start is over, so the wrapped test may have ended
}

func (*packageTB) Cleanup(f func()) {
	shared.mu.Lock()
	defer shared.mu.Unlock()
	shared.cleanups = append(shared.cleanups, f)
}

func (p *packageTB) Fatal(args ...any) { p.Fatalf("%s", fmt.Sprint(args...)) }

func (p *packageTB) Fatalf(format string, args ...any) {
	if p.started.Load() {
		log.Panicf("a shared server: "+format, args...)
	}
	p.TB.Fatalf(format, args...)
}

func (*packageTB) Context() context.Context        { return context.Background() }
func (*packageTB) Failed() bool                    { return shared.failed.Load() }
func (*packageTB) Logf(format string, args ...any) { log.Printf(format, args...) }
func (p *packageTB) TempDir() string               { return tempDir(p) }

// sharedWith returns a view of the process for t: errors fail t, and t can't kill or stop it.
func (p *process) sharedWith(t testing.TB) *process {
	return &process{t: t, name: p.name, log: p.log, shared: true}
}

// sharedWith returns a view of the server for t, which t can't kill.
func (d *Database) sharedWith(t testing.TB) *Database {
	return &Database{Addr: d.Addr, t: t, what: d.what, kill: func() { refuseShared(t, d.what) }}
}

func refuseShared(t testing.TB, name string) {
	t.Helper()
	t.Fatalf("other tests use %s too: start a server of your own to kill or stop it", name)
}
