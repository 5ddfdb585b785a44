// Package record makes a lock store of anything that can read a record, and write it back
// only if it is unchanged: a table, a bucket, a directory. You write a [Store] of three
// methods, and [New] makes a backend of it. If the store has no exact clock, write [Objects]
// instead, and call [OnObjects].
//
// The record of a key has the holders and the queue. To change it, a client loads the
// record, applies the rule of [driver.Line], and swaps the record. If another client was
// faster, the swap does nothing, and the client begins again. The record names its latest writes,
// so a client recognizes a swap of its own that a driver or a proxy has sent twice.
//
// A client remembers the record that it has seen last. It needs two requests to lock and
// unlock a free key: one swap each. If the record has changed meanwhile, the swap fails,
// and the client loads the record.
//
// The goroutines of a client share their requests to a key: what comes while one swap is
// under way goes into the next. Renewals and releases have swaps of their own, so a grant
// that the store holds back does not hold them back. Nor does a call that hangs: then they
// go to the store beside it.
//
// A key that several clients write without a pause rests for a moment in each second: acquires
// wait then, so that a distant client gets to write too.
//
// Once 100 claims wait for a key, each client adds only its next 16 to the record. The others
// keep their places in its memory, the backlog. Inspect counts them, but does not list them.
//
// On [Objects] each claim has a stamp: a note that says when its time last began.
package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backlog"
	"github.com/pawlock/pawl/internal/ctxvalue"
	"github.com/pawlock/pawl/internal/linejson"
	"github.com/pawlock/pawl/record/internal/pace"
)

// A Store keeps one record for each key. Its methods must be safe for concurrent use.
type Store interface {
	// Load returns the record of key as it was committed last, with the store's clock. If
	// there is no record, it returns one that has only Now. If the answer is from a replica
	// or a cache, Load must set Stale, or return an error. If it can't tell, see [Confirmer].
	Load(ctx context.Context, key string) (Record, error)

	// Swap writes w if the record of key still has the version old, and returns its new
	// version. A version is never used again for the same key. If old is empty, there must be
	// no record. If there is another version, Swap returns an empty one and writes nothing.
	// It may do so even if an earlier copy of the same request has made that version.
	//
	// However late the request arrives, the store must not write if its clock has passed
	// w.Before. That is no error either. After an error the outcome is unknown.
	Swap(ctx context.Context, key, old string, w Write) (version string, err error)

	// List yields the records of all keys that begin with prefix, and maybe of others. It may
	// leave out records without claims. After an error it ends.
	List(ctx context.Context, prefix string) iter.Seq2[Record, error]
}

// A Watcher is a [Store] that can tell a waiter to look. Without it waiters look at growing
// intervals.
type Watcher interface {
	// Watch returns a channel that gets a value when a [Write] since the call has the ID in
	// Wakes. Call stop to end that. If the store can't tell now, the channel is nil. If it
	// can't tell any more, it closes the channel. In both cases the waiter looks at growing
	// intervals, and calls Watch each time.
	Watch(key, id string) (woken <-chan struct{}, stop func())
}

// A Confirmer is a [Store] whose Load may return an old record without knowing it, as a leader does
// that was deposed a moment ago. A refusal or a loss needs no swap, so the backend asks Confirm first.
type Confirmer interface {
	// Confirm reports whether the record of key has the version, as surely as a Swap would find
	// that out. It does not change the record. An empty version means that there is no record.
	// After false, the backend loads the record again.
	Confirm(ctx context.Context, key, version string) (bool, error)
}

// A SwapLoader is a [Store] that can tell which record was in the way of a swap. That spares a
// round trip each time that two clients write at once.
type SwapLoader interface {
	// SwapOrLoad is Swap. If it writes nothing, it may also return the record, as a Load would that
	// was sent with it. Otherwise found is the zero Record.
	SwapOrLoad(ctx context.Context, key, old string, w Write) (version string, found Record, err error)
}

// A Record is what a store has of a key.
type Record struct {
	Version string    // empty if there is no record
	State   []byte    // as it was written
	Now     time.Time // the store's clock, read after the request was sent

	// Stale says why the store may have a later record: a replica has answered. Inspect shows
	// such a record. Every other request is refused with this error.
	Stale error
}

// A Write is what a store shall keep.
type Write struct {
	State  []byte    // UTF-8 without a NUL
	Before time.Time // on the store's clock: after that, write nothing; zero if it is never too late
	Until  time.Time // on the store's clock: after that, the store may remove the record
	Grants bool      // somebody gets the lock who did not have it
	Wakes  string    // the ID of the first waiter, if it can have the lock now
}

// keepUnused is how long a record stays when nobody uses it. It repeats answers that were
// lost, and keeps tokens rising if the clock is set back.
const keepUnused = 24 * time.Hour

type backend struct {
	store     Store
	traits    driver.Traits
	memory    memory
	intervals pace.Intervals
	format
	throttled atomic.Pointer[time.Time] // when the store last showed a limit on the writes of each key; may be nil
}

// New returns a backend on s. It promises what t says. The rule gives Fencing, Fair,
// Counting, Blocks and Downgrade, and s decides about Durable. Without Blocks each
// lease asks s for the lock, and no goroutine gets it from another.
func New(s Store, t driver.Traits) driver.Backend {
	return newBackend(s, t, pace.OfStore())
}

func newBackend(s Store, t driver.Traits, i pace.Intervals) *backend {
	return &backend{store: s, traits: t, intervals: i, memory: memory{newPolicy: pace.New}}
}

// Traits implements driver.Backend.
func (b *backend) Traits() driver.Traits { return b.traits }

// Close implements driver.Backend. There is nothing to free.
func (b *backend) Close() error { return nil }

// Acquire implements driver.Backend.
func (b *backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := linejson.Validate(c, b.traits); err != nil {
		return driver.Grant{}, err
	}
	if !b.traits.Blocks {
		c.Block = 1
	}
	r := &request{lane: asking, change: change{op: acquireOp, claim: c}}
	if c.Downgrade {
		r.lane = holding
	}
	return b.submit(ctx, r)
}

// Renew implements driver.Backend.
func (b *backend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := driver.ValidateTTL("TTL", c.TTL, b.traits); err != nil {
		return driver.Grant{}, err
	}
	return b.submit(ctx, &request{lane: holding, change: change{op: renewOp, claim: c}})
}

// Release implements driver.Backend.
func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	r := &request{lane: holding, change: change{op: releaseOp, claim: c}}
	_, err := b.submit(ctx, r)
	return r.released(err)
}

// Revoke implements driver.Backend.
func (b *backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	r := &request{lane: holding, change: change{op: revokeOp, claim: driver.Claim{Key: key, ID: id}, notice: n}}
	_, err := b.submit(ctx, r)
	return r.revoked(n, err)
}

// Inspect implements driver.Backend.
func (b *backend) Inspect(ctx context.Context, key string, limit int) (driver.State, error) {
	if err := driver.ValidateKey(key); err != nil {
		return driver.State{}, err
	}
	load := b.store.Load
	if ctxvalue.CurrentRequired(ctx) {
		load = b.loadCurrent
	}
	r, err := load(ctx, key)
	if err != nil {
		return driver.State{}, refused(err)
	}
	l, err := parse(key, r)
	if err != nil {
		return driver.State{}, refused(err)
	}
	return backlog.Inspect(&l.Line, l.backlogs, limit, l.at(r.Now)), nil
}

// loadCurrent returns a record that is not from a replica, and to which a [Confirmer] has agreed.
func (b *backend) loadCurrent(ctx context.Context, key string) (Record, error) {
	for ctx.Err() == nil {
		r, err := b.store.Load(ctx, key)
		c, confirms := b.store.(Confirmer)
		if err = cmp.Or(err, r.Stale); err != nil || !confirms {
			return r, err
		}
		if confirmed, err := c.Confirm(ctx, key, r.Version); confirmed || err != nil {
			return r, err
		}
	}
	return Record{}, ctx.Err()
}

// List implements driver.Backend.
func (b *backend) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		for r, err := range b.store.List(ctx, prefix) {
			if bad, ok := errors.AsType[*damagedObject](err); ok {
				if !yield(driver.Holder{Claim: driver.Claim{Key: bad.key}}, refused(err)) {
					return
				}
				continue
			}
			if err != nil {
				yield(driver.Holder{}, refused(err))
				return
			}
			l, err := parse("", r)
			if err != nil {
				if !yield(driver.Holder{Claim: driver.Claim{Key: l.key}}, refused(err)) {
					return
				}
				continue
			}
			if !strings.HasPrefix(l.key, prefix) {
				continue
			}
			for _, h := range l.Inspect(driver.Unlimited, l.at(r.Now)).Holders {
				if h.Held && !yield(h, nil) {
					return
				}
			}
		}
	}
}

// refused marks err as one that came before anything was changed.
func refused(err error) error {
	if errors.Is(err, driver.ErrRefused) {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrRefused, err)
}
