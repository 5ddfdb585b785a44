package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// A hint is the queue up to one waiter, as a mirror has it. A watch may lag, and may skip events
// without a word. So a hint only says which question is worth asking, and the store answers it.
//
// Only this file looks into a hint, and it calls nothing that grants.
type hint struct{ guess line }

func (h *hint) hasRoom(c driver.Claim) bool { return h.guess.room(c) == nil }

func (h *hint) nextDate() <-chan time.Time { return h.guess.nextDate() }

// place returns the key of the waiter, and the revision at which it has joined.
func (h *hint) place() (key string, create int64) {
	own := h.guess.entries[len(h.guess.entries)-1]
	return own.key, own.create
}

// agrees reports whether h has e, with the same units.
func (h *hint) agrees(e *entry) bool {
	i, found := slices.BinarySearchFunc(h.guess.entries, e, byArrival)
	return found && h.guess.entries[i].Weight == e.Weight && h.guess.entries[i].Capacity == e.Capacity
}

// refuse lets the store confirm that the claim has no room. It keeps the place of the claim,
// unless that has just joined. The result is never nil.
func (a *attempt) refuse(ctx context.Context, h *hint, joined bool) error {
	l := &h.guess
	if err := a.verify(ctx, l); err != nil {
		return err
	}
	switch refusal := cmp.Or(l.room(a.claim), errChanged); {
	case !joined && a.over.has(a.id):
		return l.lost(a.claim.ID, driver.Expired)
	case !joined && errors.Is(refusal, driver.ErrHeld):
		return a.stay(ctx, l, l.find(a.claim.ID), refusal)
	default:
		return a.describe(ctx, l, refusal)
	}
}

// verify returns errChanged unless the claim right ahead still waits, as l says. Then there is
// no room, whatever else has happened.
func (a *attempt) verify(ctx context.Context, l *line) error {
	i := l.index(a.claim.ID)
	if i < 1 || l.entries[i-1].Held {
		return errChanged
	}
	// Without an operation, a member would compare with its own state, which may be old.
	linearizable := clientv3.OpGet(a.key, clientv3.WithCountOnly())
	_, err := a.write(ctx, []clientv3.Cmp{unmodified(&l.entries[i-1]), unmodified(&l.entries[i])}, linearizable)
	return err
}
