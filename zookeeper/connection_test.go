package zookeeper

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A brittle connection fails to write any request for /break, and the second login.
type brittle struct {
	net.Conn
	logins *atomic.Int32
}

func (c brittle) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("/break")) || bytes.Contains(p, []byte("alice:secret")) && c.logins.Add(1) == 2 {
		return 0, syscall.EPIPE
	}
	return c.Conn.Write(p)
}

func TestAWriteThatFailsStopsNoReconnection(t *testing.T) {
	t.Parallel()
	var logins atomic.Int32
	b, err := New([]string{SharedServer(t)}, &Options{
		Root: RootOf(t), SessionTimeout: time.Hour, TickTime: testserver.ZooKeeperTick, User: "alice", Password: "secret",
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := Dial(ctx, network, address)
			return brittle{c, &logins}, err
		}})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{backend: b.(*pool).first, t: t, ids: driver.NewIdentity("t")}
	c := r.take(r.claim("k", 1))
	if _, _, err := r.conn.Exists("/break"); err == nil || r.hadNoEffect(err) {
		t.Errorf("a request whose write has failed: got %v, want an error that leaves its effect open", err)
	}
	polltest.Until(t, "the client logs in a third time", func() bool { return logins.Load() >= 3 })
	polltest.UntilRecovered(t, "a renewal", func() error {
		_, err := b.Renew(t.Context(), c)
		return err
	})
	r.must(b.Release(t.Context(), c))
	r.must(b.Close())
}
