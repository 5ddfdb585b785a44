package etcd

import (
	"context"
	"errors"
	"slices"
	"sync"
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
type spare struct {
	lease   clientv3.LeaseID
	seconds int64         // the TTL that its claims ask for
	ttl     time.Duration // as the servers granted it
	sent    instant       // before it was asked for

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
	released instant                              // when a hold ended last; guarded by mu
}

// pay reports whether claims follow each other so fast that a spare is likely to bear two.
func (p *spares) pay() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now().since(p.released) < spareTime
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

// takeBack makes the spare of a claim idle, and reports whether it did. The caller knows that
// the claim has no key on lease, and never will. The token is 0 if the claim was not granted.
func (p *spares) takeBack(claim, lease clientv3.LeaseID, token uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if token != 0 {
		p.released = p.now()
	}
	s, _ := p.lent.Get(claim)
	if s == nil || s.lease != lease || s.token != token {
		return false
	}
	p.lent.Set(claim, nil)
	if s.retired {
		return false
	}
	p.idle = append(p.idle, s)
	return true
}

// unanswered returns the spare of a claim whose put has no answer, or nil. The caller revokes
// it. The answer may still come and say that the spare is empty. If another claim got the
// spare then, the revocation would end that claim's hold. So the spare is retired.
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

// arriveOnSpare is arrive in one request. It sends the put only once: a second copy could
// come after the release, and bring the claim back on a lease that bears the next holder.
func (a *attempt) arriveOnSpare(ctx context.Context) (driver.Grant, error) {
	rec := recordOf(a.claim)
	rec.Held = true
	s, err := a.borrow(ctx, rec.TTL)
	if err != nil {
		return driver.Grant{}, err
	}
	bounded, cancel := context.WithTimeout(ctx, a.share(ctx, 1))
	defer cancel()
	resp, err := a.client.Txn(bounded).If(a.free()...).
		Then(clientv3.OpPut(a.key, rec.encode(), clientv3.WithLease(s.lease))).
		Else(a.lineOps(a.claim.Key, a.claim.ID)...).Commit()
	switch {
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		return driver.Grant{}, errChanged
	case err != nil:
		// The put may still arrive. Once its lease has ended it does nothing, and we can begin
		// anew. If another attempt finds the key first, it moves the key before it reports a grant.
		silent := bounded.Err() != nil
		if ended := a.recall(ctx, s); ended && silent && ctx.Err() == nil {
			return driver.Grant{}, errChanged
		}
		return driver.Grant{}, wrap(err)
	case !resp.Succeeded:
		if !a.spares.takeBack(a.id, s.lease, 0) {
			a.tidy(ctx, s.lease)
		}
		return a.next(ctx, a.lineOf(a.claim.Key, a.claim.ID, resp))
	}
	token := uint64(resp.Header.Revision)
	a.spares.lend(a.id, s, token)
	// The grant must not promise the rest of the spare's second. A renewal moves the key to a
	// lease of just the TTL, which may end sooner, while the holder still relies on the grant.
	return grantOf(rec, token, s.lease, s.ttl-time.Second, nil), nil
}

// recall revokes a spare whose put has no answer, and reports whether that was done within
// tidyTime. The request stays open for as long as the spare can last. After a long stall the
// server would otherwise carry out the put, and drop the cancelled revocation.
func (b *backend) recall(ctx context.Context, s *spare) (ended bool) {
	done := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.ttl+tidyTime)
		defer cancel()
		defer context.AfterFunc(b.client.Ctx(), cancel)()
		done <- b.revoke(ctx, s.lease) == nil
	}()
	select {
	case ended = <-done:
	case <-time.After(tidyTime):
	}
	return ended
}
