package etcd

import (
	"context"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// crowd is how many claims of a backend must want one lock at a time to get a mirror. etcd scans
// the whole queue for each read, so without one the cost of a crowd grows with its square.
const crowd = 8

// mirrors are those of a backend, by lock.
type mirrors struct {
	mu     sync.Mutex
	calls  map[string]int     // of Acquire and Wait; guarded by mu
	byLock map[string]*mirror // guarded by mu
}

// attend counts a call for a claim that may wait, until leave is called. A mirror begins with
// a crowd, and ends with the last call.
func (b *backend) attend(lock string) (leave func()) {
	s := &b.mirrors
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls, s.byLock = make(map[string]int), make(map[string]*mirror)
	}
	if s.calls[lock]++; s.calls[lock] >= crowd && !s.byLock[lock].live() {
		s.byLock[lock] = b.newMirror(lock)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.calls[lock]--; s.calls[lock] > 0 {
			return
		}
		if m := s.byLock[lock]; m != nil {
			m.stop()
		}
		delete(s.calls, lock)
		delete(s.byLock, lock)
	}
}

// mirror returns the mirror of a lock, or nil.
func (b *backend) mirror(lock string) *mirror {
	b.mirrors.mu.Lock()
	defer b.mirrors.mu.Unlock()
	if m := b.mirrors.byLock[lock]; m.live() {
		return m
	}
	return nil
}

// inCrowd does the next thing without reading the whole queue. It returns errChanged where the
// line must be read.
//
// A watch may lag, and may skip events without a word. So the mirror only says which question
// is worth asking, and the store answers it.
func (a *attempt) inCrowd(ctx context.Context, m *mirror, isNew bool) (driver.Grant, error) {
	if isNew {
		if err := a.join(ctx, m); err != nil {
			return driver.Grant{}, err
		}
	}
	hint := m.line(a.claim.ID)
	if hint == nil {
		return driver.Grant{}, errChanged
	}
	if refusal := hint.room(a.claim); refusal != nil {
		if err := a.verify(ctx, hint); err != nil {
			return driver.Grant{}, err
		}
		if isNew {
			return driver.Grant{}, a.describe(ctx, hint, refusal)
		}
		return a.next(ctx, hint)
	}
	l, err := m.read.readUpTo(ctx, a.backend, hint, a.claim.ID)
	if err != nil {
		return driver.Grant{}, err
	}
	if l.room(a.claim) != nil {
		m.stop() // it has missed a claim, and would wake us again and again
		return driver.Grant{}, errChanged
	}
	return a.next(ctx, l) // the grant checks the claim itself, and that there is no floor and no notice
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
	ctx, cancel := context.WithTimeout(ctx, a.share(ctx, 0))
	defer cancel()
	m.reach(ctx, resp.Header.Revision)
	return nil
}
