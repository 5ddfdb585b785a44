package storetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Idle runs [AfterIdle] with a balancer in front of each server.
func Idle(t *testing.T, s Server) {
	var proxies []*testserver.Proxy
	var addrs []string
	for _, addr := range s.Addrs {
		p := testserver.StartProxy(t, addr)
		proxies, addrs = append(proxies, p), append(addrs, p.Addr)
	}
	AfterIdle(t, s.connect(t, addrs), s.connect(t, s.Addrs), 0, func(*testing.T) {
		for _, p := range proxies {
			p.CutAtNextRequest()
		}
	})
}

// AfterIdle checks that calls which don't wait have their usual result after closeIdle has closed
// the connections of b. The connections of other stay open.
//
// pingWait is 0, unless b pings its pool before it repeats a request. It then waits for half of the
// request's time, up to pingWait.
func AfterIdle(t *testing.T, b, other driver.Backend, pingWait time.Duration, closeIdle func(*testing.T)) {
	const attemptTimeout = 4500 * time.Millisecond // requests get slightly less than 5 s
	tryLimit, limit := attemptTimeout, attemptTimeout
	if pingWait > 0 {
		tryLimit, limit = min(attemptTimeout/2, pingWait), pingWait
	}
	c, rival := client(t, b), client(t, other)
	for _, call := range []struct {
		name   string
		holder *pawl.Client
		limit  time.Duration // the shortest timeout that can fail the call
		want   error
		do     func(ctx context.Context, key string, held *pawl.Lease) error
	}{
		{"TryAcquire of a free key", rival, tryLimit, nil, func(ctx context.Context, key string, _ *pawl.Lease) error {
			lease, err := c.Mutex(key + "/free").TryAcquire(ctx)
			if err != nil {
				return err
			}
			return lease.Release(ctx)
		}},
		{"TryAcquire of a held key", rival, tryLimit, pawl.ErrHeld, func(ctx context.Context, key string, _ *pawl.Lease) error {
			_, err := c.Mutex(key).TryAcquire(ctx)
			return err
		}},
		{"Renew", c, limit, nil, func(ctx context.Context, _ string, held *pawl.Lease) error { return held.Renew(ctx) }},
		{"AskRelease", rival, limit, nil, func(ctx context.Context, key string, _ *pawl.Lease) error { return c.AskRelease(ctx, key, "test") }},
		{"List", rival, limit, nil, func(ctx context.Context, key string, _ *pawl.Lease) error {
			for _, err := range c.List(ctx, key) {
				return err
			}
			return errors.New("the holder is not listed")
		}},
	} {
		t.Run(call.name, func(t *testing.T) {
			polltest.RetryIfSlow(t, call.name, call.limit, func() error {
				key := "idle/" + rand.Text()
				lockAndUnlock(t, c, "idle/connect")
				return call.holder.Mutex(key).Do(patient(t), func(ctx context.Context, held *pawl.Lease) error {
					closeIdle(t)
					if err := call.do(ctx, key, held); !errors.Is(err, call.want) {
						return fmt.Errorf("got %v, want %v", err, call.want)
					}
					return nil
				})
			})
		})
	}
}
