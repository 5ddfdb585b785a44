package rueidis_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// The dial hangs until the test is over, so a call that waits for it never returns.
func TestACallDoesNotWaitForADialBeyondItsDeadline(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, redis.Node) error{
		"Eval": func(ctx context.Context, n redis.Node) error {
			_, err := n.Eval(ctx, "return 1", nil)
			return err
		},
		"Scan": func(ctx context.Context, n redis.Node) (err error) {
			for _, err = range n.Scan(ctx, "*", "string") {
			}
			return err
		},
		"Pin": func(ctx context.Context, n redis.Node) error {
			_, err := n.Pin(ctx, "k")
			return err
		},
		"Subscribe": func(ctx context.Context, n redis.Node) error {
			_, err := n.Subscribe(ctx, "", "channel")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hangs, dialing atomic.Bool
			var shared net.Conn
			client := connect(t, testserver.SharedRedis(t).Addr, func(o *rueidis.ClientOption) {
				o.PipelineMultiplex = -1
				o.DialCtxFn = func(ctx context.Context, addr string, d *net.Dialer, _ *tls.Config) (_ net.Conn, err error) {
					if hangs.Load() {
						dialing.Store(true)
						<-t.Context().Done()
						return nil, net.ErrClosed
					}
					shared, err = d.DialContext(ctx, "tcp", addr)
					return shared, err
				}
			})
			hangs.Store(true)
			shared.Close()
			go func() { // send the application's own commands until one of them dials
				for !dialing.Load() {
					client.Do(t.Context(), client.B().Arbitrary("PING").Build())
				}
			}()
			polltest.Until(t, "another goroutine dials", dialing.Load)

			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			returned := make(chan error, 1)
			go func() { returned <- call(ctx, adapter.NewNode(client)) }()
			select {
			case err := <-returned:
				if err == nil {
					t.Error("got no error without a connection")
				}
			case <-time.After(patience):
				t.Errorf("a call with 50ms has not returned after %v", patience)
			}
		})
	}
}

// A deafClient ignores the cancellation of a request, as rueidis does while it reads a response.
type deafClient struct {
	rueidis.Client
	reads func()
}

func (c deafClient) Do(context.Context, rueidis.Completed) rueidis.RedisResult {
	c.reads()
	return rueidis.NewErrorResult(context.Canceled)
}

// Rueidis closes the connection at the deadline of a cancelled request that is still in flight. The
// caller must wait for that request, or its next one could be on the connection when it is closed.
func TestACallerWaitsForItsCancelledRequest(t *testing.T) {
	t.Parallel()
	client := connect(t, testserver.SharedRedis(t).Addr)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	var returned atomic.Bool
	_, _ = adapter.NewNode(deafClient{client, func() {
		cancel()
		time.Sleep(300 * time.Millisecond)
		returned.Store(true)
	}}).Eval(ctx, "return 1", nil)
	if !returned.Load() {
		t.Error("the caller has left before rueidis, and before its deadline")
	}
}
