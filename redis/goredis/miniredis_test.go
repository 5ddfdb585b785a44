package goredis_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	goredis "github.com/redis/go-redis/v9"
)

// A bufferedMiniredis keeps reading requests while its replies are unread, as Redis does. The pipe of
// miniredis has no buffer, so it would deadlock with a client that is still writing a pipeline.
type bufferedMiniredis struct{ *miniredis.Miniredis }

// newMiniredis returns an in-process server whose keys expire as time passes, on the real or the
// virtual clock.
func newMiniredis(t testing.TB) *bufferedMiniredis {
	m := miniredis.NewMiniRedis()
	m.ClockTTL(true)
	t.Cleanup(m.Close)
	return &bufferedMiniredis{m}
}

// Dial opens a connection that buffers the server's replies.
func (m *bufferedMiniredis) Dial() (net.Conn, error) {
	server, err := m.Miniredis.Dial()
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	unread := make(chan []byte, 1000) // twice the replies of the largest batch
	go func() {
		defer close(unread)
		for buf := make([]byte, 4096); ; {
			n, err := server.Read(buf)
			if err != nil {
				return
			}
			unread <- bytes.Clone(buf[:n])
		}
	}()
	go func() {
		defer far.Close()
		for reply := range unread {
			far.Write(reply)
		}
	}()
	return &bufferedConn{server, near}, nil
}

// A bufferedConn writes to the server, and reads from the buffer of its replies.
type bufferedConn struct {
	net.Conn
	replies net.Conn
}

func (c *bufferedConn) Read(p []byte) (int, error)        { return c.replies.Read(p) }
func (c *bufferedConn) SetReadDeadline(t time.Time) error { return c.replies.SetReadDeadline(t) }
func (c *bufferedConn) Close() error                      { return errors.Join(c.replies.Close(), c.Conn.Close()) }

func (c *bufferedConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// dialMiniredis returns a go-redis client that connects through dial.
func dialMiniredis(t testing.TB, dial func() (net.Conn, error)) *goredis.Client {
	rdb := goredis.NewClient(&goredis.Options{
		Addr:            "127.0.0.1:1", // an IP address, because go-redis would resolve a host name
		Protocol:        2,
		DisableIdentity: true,
		Dialer:          func(context.Context, string, string) (net.Conn, error) { return dial() },
	})
	t.Cleanup(func() { rdb.Close() })
	return rdb
}

// Any concurrent requests may share a pipeline, and those to a new server carry their scripts' source.
func TestMiniredisTakesALongPipeline(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) *goredis.Client{
		"direct": func(t *testing.T) *goredis.Client { return dialMiniredis(t, newMiniredis(t).Dial) },
		"over a wire": func(t *testing.T) *goredis.Client {
			rdb, _ := overWire(t, newMiniredis(t), goredis.Options{})
			return rdb
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				pipeline := connect(t).Pipeline()
				for range 500 {
					pipeline.Exists(t.Context(), strings.Repeat("k", 5000))
				}
				if _, err := pipeline.Exec(t.Context()); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}
