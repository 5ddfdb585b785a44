//go:build unix

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/pawlock/pawl/driver"
)

// key is where the lock is in Redis, whoever takes it: the lock "account" of pawl is
// there, too.
const (
	lockName = "account"
	key      = "lock:" + lockName
)

// A server is a redis-server.
type server struct {
	*program
	s       *stage
	name    string
	addr    string
	rdb     *goredis.Client // of the lab itself, which looks
	trouble Trouble
}

// redisServers are the programs that can be one.
var redisServers = []string{"redis-server", "valkey-server"}

// redis starts a server that takes part under this name.
func (s *stage) redis(name string, args ...string) *server {
	return s.redisWith(nil, name, args...)
}

// redisWith is redis with variables in the environment of the server.
func (s *stage) redisWith(env []string, name string, args ...string) *server {
	path := s.installed(redisServers...)
	port := strconv.Itoa(s.ports(1)[0])
	args = append([]string{"--repl-diskless-sync-delay", "0", "--bind", "127.0.0.1", "--port", port, "--daemonize", "no", "--save", "", "--appendonly", "no"}, args...)
	r := &server{program: s.program(path, args...), s: s, name: name, addr: "127.0.0.1:" + port}
	r.env = env
	r.rdb = s.connect(r.addr)
	r.begin()
	s.report.Servers = append(s.report.Servers, fmt.Sprintf("%s: %s on %s", name, r.version(), r.addr))
	s.join(r)
	return r
}

func (r *server) url() string { return "redis://" + r.addr }

// backend returns the backend of pawl, over connections of its own.
func (r *server) backend() driver.Backend { return r.s.open(r.url()) }

// connect returns a client of the server on addr, for as long as the scenario lasts.
func (s *stage) connect(addr string) *goredis.Client {
	rdb := goredis.NewClient(connection(addr))
	s.atEnd(func() { rdb.Close() })
	return rdb
}

// connection returns the options of all clients of Redis.
func connection(addr string) *goredis.Options {
	goredis.SetLogger(silence{})
	return &goredis.Options{
		Addr: addr, DialTimeout: 2 * time.Second, ReadTimeout: 20 * time.Second, WriteTimeout: 20 * time.Second, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: 4,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// silence keeps the client library from writing about servers that are killed on purpose.
type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}

// begin starts the server, or starts it again, and waits until it answers.
func (r *server) begin() {
	r.s.must("start "+r.name, r.start())
	r.s.until(r.name+" responds", func() bool {
		r.s.must("start "+r.name, r.gone())
		c, err := net.Dial("tcp", r.addr) // and not r.rdb, which pauses for a second after some refusals
		return err == nil && c.Close() == nil && r.rdb.Ping(r.s.ctx).Err() == nil
	})
	r.trouble = Fine
}

// crash kills the server, which forgets all.
func (r *server) crash() {
	r.kill()
	r.trouble = Dead
}

func (r *server) version() string {
	info, err := r.rdb.Info(r.s.ctx, "server").Result()
	r.s.must("ask for the version", err)
	for _, name := range []string{"valkey", "redis"} { // Valkey tells both
		if _, rest, ok := strings.Cut(info, "\n"+name+"_version:"); ok {
			version, _, _ := strings.Cut(rest, "\r")
			return name + "-server " + version
		}
	}
	return "redis-server"
}

// stand implements lane: it asks the server who has the lock.
func (r *server) stand() ActorState {
	stand := ActorState{Name: r.name, Role: Store, Trouble: r.trouble}
	if r.trouble == Fine {
		stand.Holder, stand.Forever = r.holder()
	}
	return stand
}

// holder returns who has the lock, as the server says, and whether it has no TTL. Clients
// write their names there, and pawl writes more behind a slash.
func (r *server) holder() (name string, forever bool) {
	value, err := r.rdb.Get(r.s.ctx, key).Result()
	if errors.Is(err, goredis.Nil) {
		return "", false
	}
	r.s.must("ask "+r.name+" who has the lock", err)
	left, err := r.rdb.TTL(r.s.ctx, key).Result()
	r.s.must("ask "+r.name+" for the TTL", err)
	name, _, _ = strings.Cut(value, "/")
	return name, left == -1
}

// free reports whether the server has nobody who holds the lock.
func (r *server) free() bool {
	name, _ := r.holder()
	return name == ""
}
