package pawl

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Downgrade turns the lease into a lease of to, which takes a smaller share of the same
// key. A writer becomes a reader, for example, and nobody can write in between.
//
//	lease, err := client.WriteLock("catalogue").Acquire(ctx)
//	...
//	err = lease.Downgrade(ctx, client.ReadLock("catalogue"))
//
// The lease keeps its options and the number of its token. Waiters get the free units at
// once. There is no way back: two holders that both want more would wait for each other.
//
// Downgrade returns [ErrInvalid] if to has another key, is not smaller, or takes all of the
// key. A [Client.Mutex] has only one unit, so use [Client.WriteLock]. On a store without the
// trait Downgrade, such as a quorum, it returns [ErrUnsupported]. In both cases nothing changes.
//
// If the store fails, the lease goes on as the smaller one, because others may already
// share the key. Call Downgrade again to be sure that they can.
func (l *Lease) Downgrade(ctx context.Context, to *Lock) error {
	if err := l.Check(0); err != nil {
		return err
	}
	k, c := l.claim, l.claim.client
	if err := workers.Why(ctx); err != nil {
		return c.fail("downgrade", k.Key, err)
	}
	k.mu.Lock()
	err := l.cause
	if err == nil {
		err = c.fail("downgrade", k.Key, l.shrink(to))
	}
	k.mu.Unlock()
	if err != nil {
		return err
	}
	return l.restart(ctx, "downgrade", func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
		claim.Downgrade, claim.Queue = true, false
		return c.backend.Acquire(ctx, claim)
	})
}

// size returns the lock that says how much of its key l holds.
func (l *Lease) size() *Lock {
	l = cmp.Or(l.root, l)
	return cmp.Or(l.smaller.Load(), l.lock)
}

// shrink makes l a lease of to, before the store hears of it. So this client never counts
// on more than the store may have left to it, even if the answer is lost. It is called with
// claim.mu held.
func (l *Lease) shrink(to *Lock) error {
	k, have := l.claim, l.size()
	switch {
	case !k.client.traits.Downgrade:
		return fmt.Errorf("%w: keep the lease, or release it and acquire the smaller lock", ErrUnsupported)
	case l.root != nil || l.entered():
		return &FieldError{Field: "Lease", Why: "shares its hold with a re-entrant lease: release the inner leases, and downgrade the outermost"}
	case to == nil || to.client.shared != k.client.shared || to.key != k.Key:
		return &FieldError{Field: "Lock", Why: "must have the key and the client of the lease"}
	case to.weight < 1 || to.weight >= to.capacity || to.capacity > driver.Unlimited:
		return &FieldError{Field: "Lock", Why: fmt.Sprintf("takes %d of %d units: it must take some, and leave some to others", to.weight, to.capacity)}
	case have != l.lock && to.weight == have.weight && to.capacity == have.capacity: // a repeat
	case to.weight >= have.weight:
		return &FieldError{Field: "Lock", Why: fmt.Sprintf("has a weight of %d: it must be below that of the lease, %d. To become a reader, begin with a WriteLock", to.weight, have.weight)}
	}
	l.smaller.Store(to)
	k.Weight, k.Capacity = to.weight, to.capacity
	return nil
}
