// Package inflight lets concurrent callers wait for work that one of them has already begun.
package inflight

import (
	"context"
	"sync/atomic"
	"time"
)

// A Call coordinates work that one goroutine does on behalf of concurrent callers. The zero value
// is ready to use.
type Call struct {
	done atomic.Pointer[chan struct{}] // nil while no call is in flight
}

// Begin reports whether the caller is to do the work. If so, it must call End afterwards.
func (c *Call) Begin() bool { return c.done.CompareAndSwap(nil, new(make(chan struct{}))) }

// End wakes the callers that wait.
func (c *Call) End() { close(*c.done.Swap(nil)) }

// Wait returns when the call in flight has ended, when ctx is done, or after limit.
func (c *Call) Wait(ctx context.Context, limit time.Duration) {
	done := c.done.Load()
	if done == nil {
		return
	}
	select {
	case <-*done:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}

// PingWait is the longest that a request waits for the pings that replace closed connections.
const PingWait = 4 * time.Second

// Share starts work in the background unless a call is in flight. It then waits like Wait, but for
// at most half of the time until the deadline of ctx.
func (c *Call) Share(ctx context.Context, limit time.Duration, work func()) {
	if c.Begin() {
		go func() {
			defer c.End()
			work()
		}()
	}
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	c.Wait(ctx, limit)
}
