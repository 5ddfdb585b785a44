package etcd

import (
	"context"
	"sync/atomic"
	"time"
)

// A calm is a time in which new requests get no copies. A copy helps if one member is silent. If
// all are slow, copies multiply their load, and keep them slow.
type hedgePause struct{ until atomic.Pointer[time.Time] }

const maxHedgePause = 10 * time.Second

// restart notes how long a request took, if no copy was quicker. The latest such request counts,
// so a quick answer ends a calm.
func (c *hedgePause) restart(took time.Duration) {
	c.until.Store(new(time.Now().Add(min(2*took, maxHedgePause))))
}

// end returns the time before which a request that begins now gets no copy.
func (c *hedgePause) end(ctx context.Context) time.Time {
	if until := c.until.Load(); until != nil && ctx.Value(urgentKey{}) != true {
		return *until
	}
	return time.Time{}
}

type urgentKey struct{}

// withUrgency says whether the requests of ctx ignore a calm.
func withUrgency(ctx context.Context, urgent bool) context.Context {
	return context.WithValue(ctx, urgentKey{}, urgent)
}
