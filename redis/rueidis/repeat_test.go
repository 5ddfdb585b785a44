package rueidis_test

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// A swallowing connection drops the response to the first script that it sends while armed is set.
type swallowing struct {
	net.Conn
	armed *atomic.Bool
	deaf  atomic.Bool
}

func (c *swallowing) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "EVALSHA") && c.armed.CompareAndSwap(true, false) {
		c.deaf.Store(true)
	}
	return c.Conn.Write(p)
}

func (c *swallowing) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

// Rueidis resends a command if its connection reaches ConnLifetime before the response arrives.
func TestAReleaseThatRueidisRepeatsIsNoLoss(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	var armed atomic.Bool
	c := newClientOf(t, adapter.NewNode(connect(t, s.Addr, func(o *rueidis.ClientOption) {
		o.ConnLifetime, o.AlwaysPipelining, o.PipelineMultiplex = time.Second, true, -1
		o.DialCtxFn = func(ctx context.Context, addr string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
			conn, err := d.DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return &swallowing{Conn: conn, armed: &armed}, nil
		}
	})), nil)
	c.release(t, c.must(t, c.mutex("scripts")))
	held := c.must(t, c.mutex("k"))
	before := redistest.Evaluations(s)
	armed.Store(true)
	c.release(t, held)
	if got := redistest.Evaluations(s) - before; got < 2 {
		t.Errorf("the server got %d scripts, want the release twice", got)
	}
}
