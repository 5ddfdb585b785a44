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

// inCrowd does the next thing with the line of a mirror. It returns errChanged where the line
// must be read.
//
// The mirror may lag. A grant is safe all the same, because the claims ahead only become fewer
// and smaller. Its transaction checks the claim, and that there is no floor and no notice. A
// refusal is checked, unless the mirror has just shown that it is up to date.
func (a *attempt) inCrowd(ctx context.Context, m *mirror, isNew bool) (driver.Grant, error) {
	if isNew {
		if err := a.join(ctx, m); err != nil {
			return driver.Grant{}, err
		}
	}
	l := m.line(a.claim.ID)
	if l == nil {
		return driver.Grant{}, errChanged
	}
	switch refusal := l.room(a.claim); {
	case refusal != nil && isNew:
		return driver.Grant{}, a.describe(ctx, l, refusal)
	case refusal != nil:
		if err := a.verify(ctx, l); err != nil {
			return driver.Grant{}, err
		}
	}
	return a.next(ctx, l)
}

// verify returns errChanged unless the claim right ahead still waits, as l says. Then there is
// no room, whatever else has happened.
func (a *attempt) verify(ctx context.Context, l *line) error {
	i := l.index(a.claim.ID)
	if i < 1 || l.entries[i-1].Held {
		return errChanged
	}
	_, err := a.write(ctx, []clientv3.Cmp{unmodified(&l.entries[i-1]), unmodified(&l.entries[i])}) // it only compares
	return err
}

// join puts a new claim at the end of the queue, and waits until the mirror has it.
func (a *attempt) join(ctx context.Context, m *mirror) error {
	lease, _, err := a.lease(ctx)
	if err != nil {
		return err
	}
	resp, err := a.write(ctx,
		[]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(a.key), "=", 0), a.unforced(&line{lock: m.lock})},
		clientv3.OpPut(a.key, recordOf(a.claim).encode(), clientv3.WithLease(lease)),
	)
	if err != nil {
		return err
	}
	a.places.set(a.id, resp.Header.Revision)
	m.expect(resp.Header.Revision)
	ctx, cancel := context.WithTimeout(ctx, a.share(ctx, 0))
	defer cancel()
	m.reach(ctx, resp.Header.Revision)
	return nil
}
