package etcd

import (
	"context"
	"sync/atomic"
	"time"
)

// A hedgePause is a period in which new requests are not hedged. Hedging helps if one member is
// unresponsive. If all are slow, the duplicates multiply their load, and keep them slow.
type hedgePause struct{ until atomic.Pointer[time.Time] }

const maxHedgePause = 10 * time.Second

// restart begins a pause after a request that took this long, and whose duplicates were no faster. It
// replaces the current pause, so a quick response ends that.
func (c *hedgePause) restart(took time.Duration) {
	c.until.Store(new(time.Now().Add(min(2*took, maxHedgePause))))
}

// end returns the time before which a request that begins now is not hedged.
func (c *hedgePause) end(ctx context.Context) time.Time {
	if until := c.until.Load(); until != nil && ctx.Value(urgentKey{}) != true {
		return *until
	}
	return time.Time{}
}

type urgentKey struct{}

// withUrgency sets whether the requests of ctx are hedged even during a [hedgePause].
func withUrgency(ctx context.Context, urgent bool) context.Context {
	return context.WithValue(ctx, urgentKey{}, urgent)
}
