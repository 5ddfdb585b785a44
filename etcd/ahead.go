package etcd

import (
	"cmp"
	"context"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A lastRead caches a lock's queue for a group of waiters. Only linearizable reads update it, and
// never a watch, so a grant may rely on it.
//
// No claim is ever inserted ahead of another, and a holder's share of the capacity never increases.
// Even an old read of the whole queue therefore includes everything that can still block a claim in
// it. When a claim's turn comes, it needs to reread only the keys ahead of it that have changed.
type lastRead struct {
	mu       sync.Mutex // stays locked while etcd is being read
	revision int64      // etcd's revision at the last read of the whole queue; guarded by mu
	latest   int64      // etcd's revision at the last read, whole or partial; guarded by mu
	entries  []entry    // the queue, in order of arrival; guarded by mu
}

// maxOps is the most operations that we put in a transaction: the lowest --max-txn-ops that pawl
// supports.
const maxOps = 3

// readUpTo updates the cache, and returns the queue from its head up to and including h's waiter. It
// uses h only to choose which keys to reread, so a stale hint can't hide a claim that is ahead.
//
// It returns errChanged if another goroutine is updating the cache, or if the cache does not show the
// claim as a waiter.
func (r *lastRead) readUpTo(ctx context.Context, b *backend, lock string, h *hint) (*line, error) {
	if !r.mu.TryLock() {
		return nil, errChanged // don't wait for another goroutine's read, which may hang
	}
	defer r.mu.Unlock()

	own := new(entry)
	own.key, own.create = h.place()
	changed := r.changed(h, own)
	var err error
	switch {
	case own.create > r.revision, // the claim joined after the last read of the whole queue
		len(changed) > maxOps+len(r.entries)/16: // one scan is cheaper than so many reads
		err = r.readAll(ctx, b, lock)
	default:
		err = r.readKeys(ctx, b, lock, changed)
	}
	if err != nil {
		return nil, err
	}

	i, found := r.index(own)
	if !found || r.entries[i].Held {
		return nil, errChanged
	}
	return &line{lock: lock, ownKey: own.key, revision: r.latest, entries: slices.Clone(r.entries[:i+1])}, nil
}

// changed returns the cached entries ahead of own that must be reread: all waiters, and the holders
// that h lacks or shows with a different weight or capacity.
func (r *lastRead) changed(h *hint, own *entry) []entry {
	var changed []entry
	ahead, _ := r.index(own)
	for _, e := range r.entries[:ahead] {
		if !e.Held || !h.agrees(&e) {
			changed = append(changed, e)
		}
	}
	return changed
}

func (r *lastRead) readAll(ctx context.Context, b *backend, lock string) error {
	resp, err := b.query(ctx, b.getLine(lock))
	if err != nil {
		return err
	}

	l := &line{lock: lock}
	l.setEntries(b.names, resp.Responses[0].GetResponseRange().Kvs)
	r.revision, r.latest = resp.Header.Revision, resp.Header.Revision
	r.entries = l.entries
	return nil
}

func (r *lastRead) readKeys(ctx context.Context, b *backend, lock string, entries []entry) error {
	for part := range slices.Chunk(entries, maxOps) {
		var gets []clientv3.Op
		for _, e := range part {
			gets = append(gets, clientv3.OpGet(e.key))
		}
		resp, err := b.query(ctx, gets...)
		if err != nil {
			return err
		}

		r.latest = resp.Header.Revision
		for n, e := range part {
			now := &line{lock: lock}
			now.setEntries(b.names, resp.Responses[n].GetResponseRange().Kvs)
			i, _ := r.index(&e)
			keptItsPlace := len(now.entries) == 1 && now.entries[0].create == e.create
			if keptItsPlace {
				r.entries[i] = now.entries[0]
			} else { // the claim has left, or has rejoined at the end of the queue
				copy(r.entries[1:], r.entries[:i]) // delete entry i by shifting those ahead, which are usually fewer than those behind
				r.entries = r.entries[1:]
			}
		}
	}
	return nil
}

// index returns e's position in the queue, or the position at which it would be inserted.
func (r *lastRead) index(e *entry) (i int, found bool) {
	return slices.BinarySearchFunc(r.entries, e, byArrival)
}

func byArrival(x entry, y *entry) int {
	return cmp.Or(cmp.Compare(x.create, y.create), cmp.Compare(x.key, y.key))
}
