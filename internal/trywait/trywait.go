// Package trywait limits how long a try on etcd or ZooKeeper waits for a share that is queued ahead of it.
package trywait

import (
	"context"
	"time"
)

// Limit returns how long the first waiter may leave its turn unused, before a try that began to wait
// at began reports the key as held. That is usual, unless the deadline of ctx would come first: the
// try would then report a dead waiter as a store error. It is at least an eighth of usual, so that a
// live waiter has time to respond.
func Limit(ctx context.Context, began time.Time, usual time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return usual
	}
	return min(usual, max(deadline.Sub(began)/3*2, usual/8))
}
