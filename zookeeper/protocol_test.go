package zookeeper

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A tampered connection passes each of the client's writes to a function of the test.
type tampered struct {
	net.Conn
	write func(net.Conn, []byte) (int, error)
}

func (c tampered) Write(p []byte) (int, error) { return c.write(c.Conn, p) }

func TestDuplicateAndStaleRequestsLeaveNoNodes(t *testing.T) {
	t.Parallel()
	addr := SharedServer(t)
	t.Run("the second answer to a request", func(t *testing.T) {
		r := newRig(t, addr, func(o *Options) {
			o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := Dial(ctx, network, address)
				return tampered{c, func(c net.Conn, p []byte) (int, error) {
					if bytes.Contains(p, []byte(o.Root)) {
						c.Write(p)
					}
					return c.Write(p)
				}}, err
			}
		})
		c := r.take(r.claim("doubled", 16))
		_, err := r.Renew(t.Context(), c)
		r.must(err)
		r.must(r.Release(t.Context(), c))
		r.hasNodes("doubled", 0)
		r.rises(r.claim("doubled", 1), c.Grant.Token+15)
	})
	t.Run("a request of an old connection", func(t *testing.T) {
		// The client writes to a pipe, so the real connection to the server stays open when the client
		// closes its end.
		arrive, first := make(chan func(), 1), new(atomic.Bool)
		r := newRig(t, addr, func(o *Options) {
			o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				server, err := Dial(ctx, network, address)
				if err != nil {
					return nil, err
				}
				t.Cleanup(func() { server.Close() })
				ours, theirs := net.Pipe()
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					io.Copy(theirs, server)
				}()
				return tampered{ours, func(_ net.Conn, p []byte) (int, error) {
					if !bytes.Contains(p, []byte("-lock-")) || first.Swap(true) {
						return server.Write(p)
					}
					late := bytes.Clone(p)
					arrive <- func() {
						server.Write(late)
						server.SetDeadline(time.Now().Add(time.Minute))
						<-ended // the server has responded, or has closed the connection
					}
					return 0, io.ErrClosedPipe
				}}, nil
			}
		})
		r.pin("late")
		c := r.claim("late", 1)
		if _, err := r.Acquire(t.Context(), c); err == nil {
			t.Fatal("got a grant, want a broken connection")
		}
		polltest.UntilNil(t, "the claim is withdrawn", func() error { return r.Release(t.Context(), c) })
		(<-arrive)()
		r.hasNodes("late", 0)
	})
}
