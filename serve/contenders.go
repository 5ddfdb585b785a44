package serve

import (
	"context"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
)

// maxContenders limits how many of this server's waiters compete for one key, if the store has no
// queue. In such a store every release wakes all waiters. On Redlock, too many concurrent attempts
// split the nodes among themselves, and none wins a majority.
const maxContenders = 4

// awaitContention waits until fewer than maxContenders other waiters are competing for the key of
// c. It returns at the given deadline at the latest, so that the waiter can make its last attempt.
// The caller must call the returned function when its request is done. Each combination of weight
// and capacity has its own limit, because the store may have room for one size of claim but not
// another.
func (h *Handler) awaitContention(ctx context.Context, c driver.Claim, end time.Time) (leave func()) {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	return h.contenders.Wait(ctx, fmt.Sprint(c.Weight, "/", c.Capacity, " ", c.Key), maxContenders)
}
