package testserver_test

import (
	"context"
	"errors"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestClientReadsAllKindsOfAnswers(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Socket: true})
	for _, addr := range []string{s.Addr, s.Socket} {
		c, err := testserver.Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		got, err := c.Do(t.Context(), "EVAL", `return {1, 'a\r\nb', false, {}, {ok='fine'}, {err='BAD luck'}}`, 0)
		want := []any{int64(1), "a\r\nb", nil, []any{}, "fine", testserver.Error("BAD luck")}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("through %s: got %#v, %v, want %#v", addr, got, err, want)
		}
		var sent testserver.Error
		if _, err := c.Do(t.Context(), "NONSENSE"); !errors.As(err, &sent) || !strings.HasPrefix(err.Error(), "ERR ") {
			t.Errorf("an unknown command through %s: got %v, want the server's error", addr, err)
		}
	}
}

func TestServerComesBackAfterAKill(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--appendonly", "yes", "--appendfsync", "always"}})
	s.Do("SET", "k", "v")
	s.Kill()
	if _, err := s.Try("PING"); err == nil {
		t.Error("a killed server answers")
	}
	s.Start()
	if got := s.Do("GET", "k"); got != "v" {
		t.Errorf("after a restart with its log on disk: got %v, want v", got)
	}
}

// A killed server's address stays reserved, so that no other test's server is there when it restarts.
func TestAServerThatIsDownKeepsItsAddress(t *testing.T) {
	var addr string
	pick := func() error {
		mark, err := net.ListenPacket("udp", addr)
		if err == nil {
			mark.Close()
		}
		return err
	}
	t.Run("server", func(t *testing.T) {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		addr = s.Addr
		s.Kill()
		if pick() == nil {
			t.Error("the address of a killed server is there for another")
		}
	})
	if err := pick(); addr != "" && err != nil {
		t.Errorf("the address of a server of a test that ended: got %v, want it free", err)
	}
}

func TestProxyFaults(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	p := testserver.StartProxy(t, s.Addr)
	dial := func() *testserver.Client {
		c, err := testserver.Dial(t.Context(), p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	do := func(c *testserver.Client, d time.Duration, args ...any) (any, error) {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		return c.Do(ctx, args...)
	}
	const long = time.Minute

	c := dial()
	if got, err := do(c, long, "SET", "a", "1"); got != "OK" || err != nil {
		t.Fatalf("through the wire: got %v, %v", got, err)
	}
	p.Delay(testserver.Replies, 80*time.Millisecond)
	began := time.Now()
	if _, err := do(c, long, "PING"); err != nil || time.Since(began) < 80*time.Millisecond {
		t.Errorf("Delay: got %v after %v, want an answer after 80ms", err, time.Since(began))
	}
	p.Heal()

	p.Drop(testserver.Replies)
	if _, answered := send(t, p.Addr, "SET a 2"); answered {
		t.Error("Drop of replies: got an answer")
	}
	p.Heal()
	polltest.Until(t, "the request whose reply was lost is done", func() bool { return s.Do("GET", "a") == "2" })

	p.Drop(testserver.Requests)
	if _, answered := send(t, p.Addr, "SET dropped 3"); answered {
		t.Error("Drop of requests: got an answer")
	}
	p.Heal()

	p.Hold(testserver.Requests, 200*time.Millisecond)
	began = time.Now()
	conn, answered := send(t, p.Addr, "SET a 4")
	if answered && time.Since(began) < 200*time.Millisecond {
		t.Error("Hold: got an answer before 200ms")
	}
	conn.Close() // data that was sent still arrives
	polltest.Until(t, "the request that was held back is done", func() bool { return s.Do("GET", "a") == "4" })

	p.Blackhole()
	if _, answered := send(t, p.Addr, "SET a 5"); answered {
		t.Error("Blackhole: got an answer")
	}
	p.Heal()
	polltest.Until(t, "what was in the hole has come out", func() bool { return s.Do("GET", "a") == "5" })

	c = dial()
	if _, err := do(c, long, "PING"); err != nil { // make sure that the proxy has accepted the connection
		t.Fatal(err)
	}
	p.Cut()
	if _, err := do(c, long, "PING"); err == nil {
		t.Error("Cut: got an answer on a connection from before")
	}
	if _, err := do(dial(), long, "PING"); err != nil {
		t.Errorf("after Cut: got %v on a new connection", err)
	}
	p.Refuse()
	if _, err := do(dial(), long, "PING"); err == nil {
		t.Error("Refuse: got an answer on a new connection")
	}
}

// send sends a command on a new connection, without a timeout, and reports whether a reply arrives
// within 50 ms.
func send(t *testing.T, addr, command string) (conn net.Conn, answered bool) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := conn.Write([]byte(command + "\r\n")); err != nil {
		t.Fatal(err)
	}
	conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	_, err = conn.Read(make([]byte, 1))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s: got %v, want an answer or none", command, err)
	}
	return conn, err == nil
}
