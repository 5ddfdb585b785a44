package pawl

import (
	"context"
	"slices"
	"sync"

	"github.com/pawlock/pawl/driver"
)

// A holder is the client as a backend with a [driver.Traits].Pace sees it. Such a store can lose leases,
// and may notice that before their next renewals.
type holder struct {
	keeper   *keeper
	watchers sync.Map // the set of driver.CloseWatcher values
}

// RenewNow implements driver.Renewer.
func (h *holder) RenewNow(keys []string) {
	slices.Sort(keys)
	for _, k := range h.keeper.all() {
		k.mu.Lock()
		if _, doubted := slices.BinarySearch(keys, k.Key); doubted {
			k.term.Hurry(k.client.now())
			h.keeper.schedule(k)
		}
		k.mu.Unlock()
	}
}

// Register implements driver.Renewer.
func (h *holder) Register(w driver.CloseWatcher) {
	if _, known := h.watchers.Load(w); !known {
		h.watchers.Store(w, true)
	}
}

// closed tells the backends that the client has released its leases.
func (h *holder) closed() {
	var told sync.WaitGroup
	for w := range h.watchers.Range {
		told.Go(func() { w.(driver.CloseWatcher).RenewerClosed(h) })
	}
	told.Wait()
}

// A heldBackend names the holder in each request that starts or extends a lease.
type heldBackend struct {
	driver.Backend
	holder *holder
}

// Acquire implements driver.Backend.
func (b heldBackend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Renewer = b.holder
	return b.Backend.Acquire(ctx, c)
}

// Renew implements driver.Backend.
func (b heldBackend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Renewer = b.holder
	return b.Backend.Renew(ctx, c)
}
