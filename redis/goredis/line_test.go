package goredis_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Three clients repeatedly wait with a short timeout, and the responses to the second half of their
// attempts are lost. After the clients are closed, the queue must be empty, and the next client must
// get the lock immediately.
func TestWaitersThatGaveUpHoldUpNobody(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	holder := newClient(t, s.Addr)
	held := holder.must(t, holder.mutex("k"))
	var all sync.WaitGroup
	var proxies []*testserver.Proxy
	var clients []*pawl.Client
	var tries atomic.Int32
	for range 3 {
		p := testserver.StartProxy(t, s.Addr)
		c := newLocks(t, newClient(t, p.Addr).Backend, &pawl.Options{TTL: 2 * patience})
		proxies, clients = append(proxies, p), append(clients, c)
		all.Go(func() {
			for range 40 {
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				_, err := c.Mutex("k").Acquire(ctx)
				cancel()
				if err == nil || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Acquire of what is held: got %v, want the deadline", err)
				}
				tries.Add(1)
			}
		})
	}
	polltest.Until(t, "half of the time has passed", func() bool { return tries.Load() > 60 })
	for _, p := range proxies {
		p.Drop(testserver.Replies)
	}
	all.Wait()
	for _, p := range proxies {
		p.Heal()
		p.Cut() // break the connections whose responses were dropped
	}
	for _, c := range clients {
		if err := c.Close(); err != nil {
			t.Logf("Close: %v", err) // not a failure, because the withdrawals continue in the background
		}
	}
	polltest.Until(t, "nobody is in the queue", func() bool { // times out long before their places would expire
		st, err := holder.Inspect(t.Context(), "k", driver.Query{Limit: 10, AllowStale: true})
		return err == nil && st.Waiting == 0
	})
	holder.release(t, held)
	holder.release(t, holder.must(t, holder.mutex("k"))) // must succeed at the first attempt
}
