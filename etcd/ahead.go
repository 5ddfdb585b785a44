package etcd

import (
	"cmp"
	"context"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A lastRead is the queue of a lock as linearizable reads have shown it. No watch changes it.
//
// Nobody comes in ahead of a claim, and a holder never grows. So one read of the whole queue
// tells each claim in it the most that can be ahead of it, however old that read is. When the
// turn of a claim comes, it reads again only the keys ahead that have changed.
type lastRead struct {
	mu       sync.Mutex // held during the reads
	revision int64      // of the last read of the whole queue; guarded by mu
	latest   int64      // of the last read of any part; guarded by mu
	entries  []entry    // in order of arrival; guarded by mu
}

// maxOps is how many operations a transaction may have on any server that we work with.
const maxOps = 3

// readUpTo returns the waiter of h, and all claims that may still be ahead of it. The hint
// only says which keys are worth reading. It returns errChanged if it can't tell.
func (r *lastRead) readUpTo(ctx context.Context, b *backend, lock string, h *hint) (*line, error) {
	if !r.mu.TryLock() {
		return nil, errChanged // its read may hang
	}
	defer r.mu.Unlock()
	own := new(entry)
	own.key, own.create = h.place()
	changed := r.changed(h, own)
	var err error
	if own.create > r.revision || len(changed) > maxOps+len(r.entries)/16 {
		err = r.readAll(ctx, b, lock)
	} else {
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

// changed returns the entries ahead of own, except the holders that h agrees with.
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
	r.revision, r.latest, r.entries = resp.Header.Revision, resp.Header.Revision, l.entries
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
			if i, _ := r.index(&e); len(now.entries) == 1 && now.entries[0].create == e.create {
				r.entries[i] = now.entries[0]
			} else { // it has gone, or has joined the end of the queue again
				copy(r.entries[1:], r.entries[:i]) // the part ahead is the short one
				r.entries = r.entries[1:]
			}
		}
	}
	return nil
}

// index returns where e is in the queue, or would be.
func (r *lastRead) index(e *entry) (i int, found bool) {
	return slices.BinarySearchFunc(r.entries, e, byArrival)
}

func byArrival(x entry, y *entry) int {
	return cmp.Or(cmp.Compare(x.create, y.create), cmp.Compare(x.key, y.key))
}
