package etcd

import (
	"context"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// crowd is how many claims of a backend must want one lock at a time to get a mirror. etcd scans
// the whole queue for each read, so without one the cost of a crowd grows with its square.
const minGroupSize = 8

// A sharedQueue is what the claims of a crowd share of their queue.
type sharedQueue struct {
	mirror *mirror  // says when to ask
	read   lastRead // says who is ahead
}

func (q *sharedQueue) live() bool { return q != nil && q.mirror.live() }

// mirrors are those of a backend, by lock.
type mirrors struct {
	mu     sync.Mutex
	calls  map[string]int          // of Acquire and Wait; guarded by mu
	byLock map[string]*sharedQueue // guarded by mu
}

// attend counts a call for a claim that may wait, until leave is called. A mirror begins with
// a crowd, and ends with the last call.
func (b *backend) trackWaiter(lock string) (leave func()) {
	s := &b.mirrors
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls, s.byLock = make(map[string]int), make(map[string]*sharedQueue)
	}
	if s.calls[lock]++; s.calls[lock] >= minGroupSize && !s.byLock[lock].live() {
		s.byLock[lock] = &sharedQueue{mirror: b.newMirror(lock)}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.calls[lock]--; s.calls[lock] > 0 {
			return
		}
		if q := s.byLock[lock]; q != nil {
			q.mirror.stop()
		}
		delete(s.calls, lock)
		delete(s.byLock, lock)
	}
}

// sharedQueue returns that of the crowd on a lock, or nil.
func (b *backend) sharedQueue(lock string) *sharedQueue {
	b.mirrors.mu.Lock()
	defer b.mirrors.mu.Unlock()
	if q := b.mirrors.byLock[lock]; q.live() {
		return q
	}
	return nil
}

// mirror returns the mirror of a lock, or nil.
func (b *backend) mirror(lock string) *mirror {
	if q := b.sharedQueue(lock); q != nil {
		return q.mirror
	}
	return nil
}

// inCrowd returns the line up to the claim if that has room, and otherwise the refusal. It mostly
// does not read the whole queue. The line lacks the floor and the notice, so the grant checks that
// there are none.
func (a *attempt) readInGroup(ctx context.Context, q *sharedQueue, isNew bool) (*line, error) {
	joins := isNew && q.mirror.hint(a.claim.ID) == nil
	if joins {
		if err := a.join(ctx, q.mirror); err != nil {
			return nil, err
		}
	}
	h := q.mirror.hint(a.claim.ID)
	switch {
	case h == nil:
		return nil, errChanged
	case !h.hasRoom(a.claim):
		return nil, a.refuse(ctx, h, joins)
	}
	l, err := q.read.readUpTo(ctx, a.backend, a.claim.Key, h)
	if err == nil && l.room(a.claim) != nil {
		q.mirror.stop() // it has missed a claim, and would wake us again and again
		return nil, errChanged
	}
	return l, err
}

// join puts a new claim at the end of the queue, and waits until the mirror has it.
func (a *attempt) join(ctx context.Context, m *mirror) error {
	lease, _, err := a.lease(ctx)
	if err != nil {
		return err
	}
	a.put = true
	resp, err := a.write(ctx,
		[]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(a.key), "=", 0), a.unforced(&line{lock: m.lock})},
		clientv3.OpPut(a.key, recordOf(a.claim).encode(), clientv3.WithLease(lease)),
	)
	if err != nil {
		return err
	}
	a.places.set(a.id, resp.Header.Revision)
	m.expect(resp.Header.Revision, nil)
	ctx, cancel := context.WithTimeout(ctx, a.hedgeDelay(ctx, 0))
	defer cancel()
	m.reach(ctx, resp.Header.Revision)
	return nil
}
