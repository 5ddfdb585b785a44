package rueidis_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// Rueidis adds a PING to each UNSUBSCRIBE, and panics on its own goroutine if the server refuses that
// PING. These tests therefore run in their own processes.

// inOwnProcess runs the test again in a child process, which calls f.
func inOwnProcess(t *testing.T, f func()) {
	const variable = "RUEIDIS_TEST_CHILD"
	if os.Getenv(variable) != "" {
		f()
		return
	}
	t.Parallel()
	testserver.Require(t, "redis", testserver.Program())
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"=1")
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("got %v, want no crash or failure:\n%s", err, out)
	}
}

// refusePing makes s respond to PING with the error code, and returns a function that ends this.
func refusePing(t *testing.T, s *testserver.Redis, code string) (repair func()) {
	var cure []any
	switch code {
	case "BUSY":
		s.Do("CONFIG", "SET", "lua-time-limit", 10)
		s.Client().Send("EVAL", "while true do end", 0)
		cure = []any{"SCRIPT", "KILL"}
	case "MISCONF":
		setting := func(name string) string { return s.Do("CONFIG", "GET", name).([]any)[1].(string) }
		if err := os.Mkdir(filepath.Join(setting("dir"), setting("dbfilename")), 0o700); err != nil { // the snapshot can't be saved
			t.Fatal(err)
		}
		s.Do("CONFIG", "SET", "save", "3600 1")
		s.Do("BGSAVE")
		cure = []any{"CONFIG", "SET", "save", ""}
	case "MASTERDOWN":
		s.Do("CONFIG", "SET", "replica-serve-stale-data", "no")
		s.Do("REPLICAOF", "127.0.0.1", testserver.FreePort(t))
		cure = []any{"REPLICAOF", "NO", "ONE"}
	}
	polltest.Until(t, "PING gets "+code, func() bool {
		_, err := s.Try("PING")
		return err != nil && strings.Contains(err.Error(), code)
	})
	return func() {
		time.Sleep(300 * time.Millisecond) // lets a connection return in the background
		s.Do(cure...)
		polltest.UntilNil(t, "PING succeeds", func() error { _, err := s.Try("PING"); return err })
	}
}

func forEachRefusal(t *testing.T, f func(t *testing.T, s *testserver.Redis, code string)) {
	inOwnProcess(t, func() {
		for _, code := range []string{"BUSY", "MISCONF", "MASTERDOWN"} {
			t.Run(code, func(t *testing.T) { f(t, testserver.StartRedis(t, testserver.RedisOptions{}), code) })
		}
	})
}

// pipeliningNode returns a node whose pooled connection sends UNSUBSCRIBE when it is returned. A
// blocking command with a cancellable context has that effect.
func pipeliningNode(t *testing.T, s *testserver.Redis, options ...func(*rueidis.ClientOption)) redis.Node {
	c := connect(t, s.Addr, options...)
	if err := c.Do(t.Context(), c.B().Blpop().Key("jobs").Timeout(0.01).Build()).Error(); !rueidis.IsRedisNil(err) {
		t.Fatal(err)
	}
	return adapter.NewNode(c)
}

func pin(t *testing.T, node redis.Node) redis.Conn {
	conn, err := node.Pin(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func subscribe(t *testing.T, node redis.Node) (sub redis.Subscription) {
	polltest.RetryIfSlow(t, "Subscribe", time.Second, func() (err error) {
		if sub, err = node.Subscribe(t.Context(), "", "pawl:wake:test"); err == nil {
			_, err = sub.Receive(t.Context())
		}
		return err
	})
	return sub
}

func wantWorkingPool(t *testing.T, node redis.Node) {
	conn := pin(t, node)
	defer conn.Close()
	if _, err := conn.Eval(t.Context(), "return 1", nil); err != nil {
		t.Errorf("after the repair: got %v, want a reply", err)
	}
}

func TestARefusedPingFailsAnUnsubscribe(t *testing.T) {
	forEachRefusal(t, func(t *testing.T, s *testserver.Redis, code string) {
		sub := subscribe(t, adapter.NewNode(connect(t, s.Addr)))
		defer sub.Close()
		defer refusePing(t, s, code)()
		if err := sub.Unsubscribe(t.Context(), "pawl:wake:test"); err != nil {
			t.Fatal(err)
		}
		if m, err := sub.Receive(t.Context()); err == nil {
			t.Errorf("got %+v, want that the subscription fails", m)
		}
	})
}

func TestAConnectionIsNotReturnedAfterARefusedScript(t *testing.T) {
	forEachRefusal(t, func(t *testing.T, s *testserver.Redis, code string) {
		node := pipeliningNode(t, s)
		conn, repair := pin(t, node), refusePing(t, s, code)
		if _, err := conn.Eval(t.Context(), "#!lua\nreturn redis.call('SET', KEYS[1], 1)", []string{"k"}); err == nil {
			t.Errorf("got a reply, want %s", code)
		}
		conn.Close()
		repair()
		wantWorkingPool(t, node)
	})
}

// Redis 6 runs a script until its first write, as does any version if the script has no flags. An
// acquire that finds the key held may write nothing.
func TestAConnectionIsNotReturnedAfterAReadOnAFullDisk(t *testing.T) {
	inOwnProcess(t, func() {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		node := pipeliningNode(t, s)
		conn, repair := pin(t, node), refusePing(t, s, "MISCONF")
		if _, err := conn.Eval(t.Context(), "return 1", nil); err != nil {
			t.Errorf("got %v, want a reply", err)
		}
		conn.Close()
		repair()
		wantWorkingPool(t, node)
	})
}

// With MISCONF, WAIT succeeds although PING would not.
func TestAConnectionIsNotReturnedAfterAWaitOnAFullDisk(t *testing.T) {
	inOwnProcess(t, func() {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		node := pipeliningNode(t, s)
		conn, repair := pin(t, node), refusePing(t, s, "MISCONF")
		if _, err := conn.Wait(t.Context(), 0, time.Second); err != nil {
			t.Errorf("WAIT: got %v, want a reply", err)
		}
		conn.Close()
		repair()
		wantWorkingPool(t, node)
	})
}

func TestALateConnectionIsNotReturnedToAFullDisk(t *testing.T) {
	inOwnProcess(t, func() {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		var dialGate sync.RWMutex
		node := adapter.NewNode(connect(t, s.Addr, func(o *rueidis.ClientOption) {
			o.AlwaysPipelining = true
			o.DialCtxFn = func(ctx context.Context, addr string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
				dialGate.RLock()
				defer dialGate.RUnlock()
				return d.DialContext(ctx, "tcp", addr)
			}
		}))
		repair := refusePing(t, s, "MISCONF")
		dialGate.Lock()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := node.Pin(ctx, "k"); err == nil {
			t.Error("got a connection before its dial")
		}
		dialGate.Unlock()
		repair()
		wantWorkingPool(t, node)
	})
}

// withoutPing adds a user who may do everything but PING, and returns the option that logs it in.
func withoutPing(s *testserver.Redis) func(*rueidis.ClientOption) {
	s.Do("ACL", "SETUSER", "mute", "on", ">secret", "~*", "&*", "+@all", "-ping")
	return func(o *rueidis.ClientOption) { o.Username, o.Password = "mute", "secret" }
}

func TestAUserWithoutPingSurvivesABusyServer(t *testing.T) {
	inOwnProcess(t, func() {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		sub := subscribe(t, adapter.NewNode(connect(t, s.Addr, withoutPing(s))))
		defer sub.Close()
		node := pipeliningNode(t, s, withoutPing(s))
		conn, repair := pin(t, node), refusePing(t, s, "BUSY")
		if _, err := conn.Wait(t.Context(), 0, time.Second); err == nil {
			t.Error("WAIT: got a reply, want BUSY")
		}
		conn.Close()
		if err := sub.Unsubscribe(t.Context(), "pawl:wake:test"); err != nil {
			t.Fatal(err)
		}
		if m, err := sub.Receive(t.Context()); err == nil {
			t.Errorf("got %+v, want that the subscription fails", m)
		}
		repair()
		wantWorkingPool(t, node)
	})
}

func TestAUserWithoutPingKeepsItsSubscription(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	node := adapter.NewNode(connect(t, s.Addr, withoutPing(s)))
	polltest.RetryIfSlow(t, "Unsubscribe", time.Second, func() error {
		sub := subscribe(t, node)
		defer sub.Close()
		if err := sub.Unsubscribe(t.Context(), "pawl:wake:test"); err != nil {
			return err
		}
		_, err := sub.Receive(t.Context())
		return err
	})
}

// A terseConn removes the command's name from each NOPERM, as some servers do.
type terseConn struct{ net.Conn }

func (c terseConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte("'ping'"), []byte("wanted")))
	return n, err
}

func TestAUserWithoutPingSurvivesADenialThatNamesNoCommand(t *testing.T) {
	inOwnProcess(t, func() {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		terse := func(o *rueidis.ClientOption) {
			o.DialCtxFn = func(ctx context.Context, addr string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
				conn, err := d.DialContext(ctx, "tcp", addr)
				if err != nil {
					return nil, err
				}
				return terseConn{conn}, nil
			}
		}
		node := pipeliningNode(t, s, withoutPing(s), terse)
		pin(t, node).Close()

		sub := subscribe(t, node)
		defer sub.Close()
		if err := sub.Unsubscribe(t.Context(), "pawl:wake:test"); err != nil {
			t.Fatal(err)
		}
		if m, err := sub.Receive(t.Context()); err == nil {
			t.Errorf("got %+v, want that the subscription fails", m)
		}
		wantWorkingPool(t, node)
	})
}
