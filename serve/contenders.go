package serve

import (
	"context"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
)

// maxContenders is how many waiters of this server compete for one key in a store without a queue.
// There each release wakes all of them, and on Redlock they split the votes.
const maxContenders = 4

// awaitContention waits until c is one of the maxContenders that may compete for its key, or until
// end, when the waiter makes its last attempt. The caller must call leave when its request is done.
// Each combination of weight and capacity has its own limit, because the store may have room for
// one size of claim but not another.
func (h *Handler) awaitContention(ctx context.Context, c driver.Claim, end time.Time) (leave func()) {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	return h.contenders.Wait(ctx, fmt.Sprint(c.Weight, "/", c.Capacity, " ", c.Key), maxContenders)
}
