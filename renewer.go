package pawl

import (
	"context"
	"slices"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// A renewer is the client as a backend with a [driver.Traits].Pace sees it. Such a store can lose leases,
// and may notice that before their next renewals.
type renewer struct {
	keeper   *keeper
	watchers sync.Map // the set of driver.CloseWatcher values
}

// RenewNow implements driver.Renewer.
func (r *renewer) RenewNow(keys []string) {
	slices.Sort(keys)
	for _, k := range r.keeper.all() {
		k.mu.Lock()
		_, doubted := slices.BinarySearch(keys, k.Key)
		switch {
		case !doubted:
		case k.client.opts.RenewEvery < 0:
			l, id := k.lease, k.Grant.Holder
			k.client.background(func() { l.renewIfGone(id) })
		default:
			k.term.Hurry(k.client.now())
			r.keeper.schedule(k)
		}
		k.mu.Unlock()
	}
}

// renewIfGone tells l, which its holder renews by hand, of its loss. Only a renewal does that, but it
// would give a hung holder another TTL if the lease is still there. id is the claim's ID in the store.
func (l *Lease) renewIfGone(id string) {
	c := l.claim.client
	r, _ := workers.Ask(c.closed, c.workers, attemptTimeout, func(ctx context.Context) (driver.State, error) {
		return retry.IfDisconnected(ctx, func() (driver.State, error) {
			return c.backend.Inspect(ctx, l.claim.Key, driver.Query{Limit: driver.Unlimited})
		})
	})
	isListed := slices.ContainsFunc(r.Value.Holders, func(h driver.Holder) bool { return h.ID == id })
	if r.Err == nil && !isListed {
		_ = l.Renew(c.closed) // the lease reports the loss
	}
}

// Register implements driver.Renewer.
func (r *renewer) Register(w driver.CloseWatcher) {
	if _, known := r.watchers.Load(w); !known {
		r.watchers.Store(w, true)
	}
}

// closed tells the backends that the client has released its leases.
func (r *renewer) closed() {
	var told sync.WaitGroup
	for w := range r.watchers.Range {
		told.Go(func() { w.(driver.CloseWatcher).RenewerClosed(r) })
	}
	told.Wait()
}

// A renewerBackend names the renewer in each request that starts or extends a lease.
type renewerBackend struct {
	driver.Backend
	renewer *renewer
}

// Acquire implements driver.Backend.
func (b renewerBackend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Renewer = b.renewer
	return b.Backend.Acquire(ctx, c)
}

// Renew implements driver.Backend.
func (b renewerBackend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Renewer = b.renewer
	return b.Backend.Renew(ctx, c)
}
