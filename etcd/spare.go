package etcd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recent"
)

// A spare is a lease that bears one holder after the other, never two at once. That saves
// two of the four writes of a lock and its release.
//
// A spare lasts a second longer than the TTL of its holders, and is lent only in its first
// second. So each holder has its whole TTL. A spare is never renewed, so a leader that was
// frozen can't end it early.
//
// A copy of a put may arrive late. If it put its key beside that of the next holder, the end of
// that key would end the spare, and so the next holder too. So each put has the condition that
// the receipt on the spare is unchanged, and each release changes it. A spare is lent again only
// after a release.
type spare struct {
	lease   clientv3.LeaseID
	seconds int64         // the TTL that its claims ask for
	ttl     time.Duration // as the servers granted it
	sent    instant       // before it was asked for

	receipt int64  // the revision of its last release, 0 if it is new; its borrower may read it
	token   uint64 // of its holder, 0 until the put is answered; guarded by spares.mu
	retired bool   // it is never lent again; guarded by spares.mu
}

// spareTime is how long a spare is lent. The rest of its second is for clocks that run at
// different rates.
const spareTime = 900 * time.Millisecond

// An instant is a reading of both clocks. The monotonic clock stops while the machine
// sleeps, and the wall clock can be set back, so neither is enough alone.
type instant struct{ monotonic, wall time.Time }

func readClocks() instant {
	now := time.Now()
	return instant{now, now.Round(0)}
}

func (i instant) since(before instant) time.Duration {
	return max(i.monotonic.Sub(before.monotonic), i.wall.Sub(before.wall).Abs())
}

// spares are the spare leases of a backend.
type spares struct {
	now   func() instant
	after func(time.Duration, func()) *time.Timer

	mu       sync.Mutex
	idle     []*spare                             // guarded by mu
	lent     recent.Map[clientv3.LeaseID, *spare] // by the leaseID of the claim; guarded by mu
	released instant                              // when a hold on a free key ended last; guarded by mu
	refused  atomic.Bool                          // the servers take no put on a spare
}

// pay reports whether claims follow each other so fast that a spare is likely to bear two.
func (p *spares) pay() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.refused.Load() && p.now().since(p.released) < spareTime
}

// wanted notes whether the last claim has found its key free. A claim that does not wastes a spare.
func (p *spares) wanted(free bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.released = (instant{}); free {
		p.released = p.now()
	}
}

// take returns an idle spare for a TTL, or nil.
func (p *spares) take(seconds int64) *spare {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	for i, s := range slices.Backward(p.idle) {
		if s.seconds == seconds && now.since(s.sent) < spareTime {
			p.idle = slices.Delete(p.idle, i, i+1)
			return s
		}
	}
	return nil
}

// lend notes that claim has s, and with which token.
func (p *spares) lend(claim clientv3.LeaseID, s *spare, token uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.token = token
	p.lent.Set(claim, s)
}

// takeBack makes the spare of a claim idle, and reports whether it did. The caller has released
// the claim from lease, and has left a receipt at that revision.
func (p *spares) takeBack(claim, lease clientv3.LeaseID, token uint64, receipt int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, _ := p.lent.Get(claim)
	if s == nil || s.lease != lease || s.token != token {
		return false
	}
	p.lent.Set(claim, nil)
	if s.retired {
		return false
	}
	s.receipt = receipt
	p.idle = append(p.idle, s)
	return true
}

// unanswered returns the spare of a claim whose put has not been confirmed, or nil. The caller
// revokes it. The grant may still come, and be released. If another claim got the spare then, the
// revocation would end that claim's hold. So the spare is retired.
func (p *spares) unanswered(claim clientv3.LeaseID) *spare {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, _ := p.lent.Get(claim)
	if s == nil || s.token != 0 {
		return nil
	}
	s.retired = true
	return s
}

// retire ends the lending of s. It reports whether s was idle: then the caller revokes it.
func (p *spares) retire(s *spare) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.retired = true
	i := slices.Index(p.idle, s)
	if i >= 0 {
		p.idle = slices.Delete(p.idle, i, i+1)
	}
	return i >= 0
}

// drain takes all idle spares.
func (p *spares) drain() []*spare {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle := p.idle
	p.idle = nil
	return idle
}

// borrow lends the claim an idle spare, or a new one. We draw the ID of a new one, so that a
// withdrawal can end it even if the answer is lost.
func (a *attempt) borrow(ctx context.Context, seconds int64) (*spare, error) {
	b := a.backend
	if s := b.spares.take(seconds); s != nil {
		b.spares.lend(a.id, s, 0)
		return s, b.closed()
	}
	s := &spare{lease: drawLease(), seconds: seconds, sent: b.spares.now()}
	b.spares.lend(a.id, s, 0)
	_, ttl, err := b.grant(ctx, s.lease, seconds+1)
	if errors.Is(err, rpctypes.ErrLeaseExist) { // our request was carried out twice
		ttl, err = time.Duration(seconds+1)*time.Second, nil
	}
	if err != nil {
		return nil, err
	}
	s.ttl = ttl
	b.spares.after(spareTime, func() {
		if b.spares.retire(s) {
			b.tidy(ctx, s.lease)
		}
	})
	return s, nil
}

// arriveOnSpare is arrive in one request.
func (a *attempt) arriveOnSpare(ctx context.Context) (driver.Grant, error) {
	rec := recordOf(a.claim)
	rec.Held = true
	s, err := a.borrow(ctx, rec.TTL)
	if err != nil {
		return driver.Grant{}, err
	}
	a.put = true
	resp, err := a.writeOrRead(ctx,
		append(a.free(), clientv3.Compare(clientv3.ModRevision(a.names.receipt(s.lease)), "=", s.receipt)),
		[]clientv3.Op{clientv3.OpPut(a.key, rec.encode(), clientv3.WithLease(s.lease))},
		a.lineOps(a.claim.Key, a.claim.ID),
	)
	switch {
	case errors.Is(err, rpctypes.ErrTooManyOps): // it has one condition more than maxOps
		a.spares.refused.Store(true)
		a.discard(ctx, s.lease)
		return driver.Grant{}, errChanged
	case resp == nil:
		// The put may still arrive. Once its lease has ended it does nothing. If another attempt
		// finds the key first, it moves the key before it reports a grant.
		a.recall(ctx, s)
		return driver.Grant{}, err
	case !resp.Succeeded:
		// The spare is never lent again, because another copy of the put may yet find the key free.
		// If one has done so already, next moves the key, and ends the spare.
		l := a.lineOf(a.claim.Key, a.claim.ID, resp)
		if l.find(a.claim.ID) == nil {
			a.spares.wanted(false)
			a.tidy(ctx, s.lease)
		}
		return a.next(ctx, l)
	}
	token := uint64(resp.Header.Revision)
	a.spares.lend(a.id, s, token)
	// The grant must not promise the rest of the spare's second. A renewal moves the key to a
	// lease of just the TTL, which may end sooner, while the holder still relies on the grant.
	return grantOf(rec, token, s.lease, s.ttl-time.Second, nil), nil
}

// recall revokes a spare whose put has no answer, and waits for that up to tidyTime. The request
// stays open for as long as the spare can last. After a long stall the server would otherwise
// carry out the put, and drop the cancelled revocation.
func (b *backend) recall(ctx context.Context, s *spare) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.ttl+b.tidyTime)
		defer cancel()
		defer context.AfterFunc(b.client.Ctx(), cancel)()
		_ = b.revoke(ctx, s.lease) // the withdrawal tries again
	}()
	select {
	case <-done:
	case <-time.After(b.tidyTime):
	}
}
