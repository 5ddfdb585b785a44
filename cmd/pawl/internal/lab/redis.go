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

// key is the Redis key that do-it-yourself clients lock. pawl stores the lock named lockName under the
// same key.
const (
	lockName = "account"
	key      = "lock:" + lockName
)

// A server is a Redis server process.
type server struct {
	*program
	s       *stage
	name    string
	addr    string
	rdb     *goredis.Client // the lab's own connection, to inspect and control the server
	trouble Trouble
}

// redisServers are the executables that can act as a Redis server.
var redisServers = []string{"redis-server", "valkey-server"}

// redis starts a Redis server, and adds it to the scenario under name.
func (s *stage) redis(name string, args ...string) *server {
	return s.redisWith(nil, name, args...)
}

// redisWith is like [stage.redis], and adds env to the server's environment.
func (s *stage) redisWith(env []string, name string, args ...string) *server {
	path := s.installed(redisServers...)
	port := strconv.Itoa(s.ports(1)[0])
	args = append([]string{"--repl-diskless-sync-delay", "0", "--bind", "127.0.0.1", "--port", port, "--daemonize", "no", "--save", "", "--appendonly", "no"}, args...)
	r := &server{program: s.program(path, args...), s: s, name: name, addr: "127.0.0.1:" + port}
	r.env = env
	r.rdb = s.connect(r.addr)
	r.begin()
	_ = r.rdb.FlushDB(s.ctx).Err() // a flushed server skips the grace of a new one. A replica rejects this
	s.report.Servers = append(s.report.Servers, fmt.Sprintf("%s: %s on %s", name, r.version(), r.addr))
	s.join(r)
	return r
}

func (r *server) url() string { return "redis://" + r.addr }

// backend returns a pawl backend for r, with its own connections.
func (r *server) backend() driver.Backend { return r.s.open(r.url()) }

// connect returns a Redis client for addr, which is closed when the scenario ends.
func (s *stage) connect(addr string) *goredis.Client {
	rdb := goredis.NewClient(connection(addr))
	s.atEnd(func() { rdb.Close() })
	return rdb
}

// connection returns the options for the lab's Redis clients.
func connection(addr string) *goredis.Options {
	goredis.SetLogger(silence{})
	return &goredis.Options{
		Addr: addr, DialTimeout: 2 * time.Second, ReadTimeout: 20 * time.Second, WriteTimeout: 20 * time.Second, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: 4,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// silence discards the Redis library's log messages about servers that the lab kills on purpose.
type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}

// begin starts or restarts the server, and waits until it responds.
func (r *server) begin() {
	r.s.must("start "+r.name, r.start())
	r.s.until(r.name+" responds", func() bool {
		r.s.must("start "+r.name, r.gone())
		// Ping only after a plain dial has succeeded, because r.rdb would back off for a second after
		// several refused connections.
		c, err := net.Dial("tcp", r.addr)
		return err == nil && c.Close() == nil && r.rdb.Ping(r.s.ctx).Err() == nil
	})
	r.trouble = Fine
}

// crash kills the server, which loses all its data.
func (r *server) crash() {
	r.kill()
	r.trouble = Dead
}

func (r *server) version() string {
	info, err := r.rdb.Info(r.s.ctx, "server").Result()
	r.s.must("ask for the version", err)
	for _, name := range []string{"valkey", "redis"} { // Valkey reports both versions
		if _, rest, ok := strings.Cut(info, "\n"+name+"_version:"); ok {
			version, _, _ := strings.Cut(rest, "\r")
			return name + "-server " + version
		}
	}
	return "redis-server"
}

// stand implements lane. It asks the server who holds the lock.
func (r *server) stand() ActorState {
	stand := ActorState{Name: r.name, Role: Store, Trouble: r.trouble}
	if r.trouble == Fine {
		stand.Holder, stand.Forever = r.holder()
	}
	return stand
}

// holder returns the name of the lock's holder according to the server, and whether the lock has no
// TTL. The key's value is the client's name, to which pawl appends a slash and further data.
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

// free reports whether the lock has no holder on this server.
func (r *server) free() bool {
	name, _ := r.holder()
	return name == ""
}
