package rueidis_test

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// An interruptedClient lets a function answer the next script, as rueidis does when the context of
// another request on the same connection ends.
type interruptedClient struct {
	rueidis.Client
	next atomic.Pointer[func(send func()) error]
}

func (c *interruptedClient) Do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	if cmd.Commands()[0] == "EVALSHA" {
		if f := c.next.Swap(nil); f != nil {
			return rueidis.NewErrorResult((*f)(func() { c.Client.Do(ctx, cmd) }))
		}
	}
	return c.Client.Do(ctx, cmd)
}

func TestTheContextOfAnotherRequestFailsNoLock(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(func()) error{
		"in the dial":            func(func()) error { return &net.OpError{Op: "dial", Err: context.Canceled} },
		"at the dial's deadline": func(func()) error { return &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded} },
		"before it is sent":      func(func()) error { return context.DeadlineExceeded },
		"after it is sent":       func(send func()) error { send(); return context.DeadlineExceeded },
	} {
		t.Run(name, func(t *testing.T) {
			shared := &interruptedClient{Client: connect(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)}
			c := newClientOf(t, adapter.NewNode(shared), nil)
			for range 2 { // the server knows the scripts only the second time
				shared.next.Store(&interrupt)
				held := c.must(t, c.mutex("k"))
				shared.next.Store(&interrupt)
				c.release(t, held)
			}
		})
	}
}

func TestARefusalAfterAnInterruptionIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	shared := &interruptedClient{Client: connect(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)}
	b, ids := adapter.New(shared), driver.NewIdentity("test")
	defer b.Close()
	acquire := func(key string) error {
		_, err := b.Acquire(t.Context(), driver.Claim{Key: key, ID: ids.Next(), Weight: 1, Capacity: 2, TTL: time.Hour})
		return err
	}
	if err := acquire("scripts"); err != nil {
		t.Fatal(err)
	}
	shared.next.Store(new(func(send func()) error {
		send()
		shared.Do(t.Context(), shared.B().Arbitrary("CONFIG", "SET", "min-replicas-to-write", "1").Build())
		return context.DeadlineExceeded
	}))
	if err := acquire("k"); err == nil || errors.Is(err, driver.ErrRefused) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}
