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

// awaitContention returns when the waiter of c may compete for its key, or at end, when it makes its
// last attempt. It must call leave when its request is done. Claims of another size wait apart,
// because the store may have room for them only.
func (h *Handler) awaitContention(ctx context.Context, c driver.Claim, end time.Time) (leave func()) {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	return h.contenders.Wait(ctx, fmt.Sprint(c.Weight, "/", c.Capacity, " ", c.Key), maxContenders)
}
