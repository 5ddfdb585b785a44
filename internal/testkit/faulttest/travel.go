package faulttest

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
)

// repeatedAcquire sends the same acquire twice, and then renews with the first grant.
func repeatedAcquire(p *play) {
	c := p.newCaller()
	p.step("acquire", c.get)
	p.letTimePass()
	p.step("again", c.get)
	p.letTimePass()
	p.step("renew", c.renew)
	c.renew()
	c.giveBack()
}

// repeatedRelease sends a release again when a rival has the key.
func repeatedRelease(p *play) {
	c := p.newCaller()
	c.get()
	p.injector.snapshot(p.key)
	p.step("release", c.giveBack)
	next := p.acquire(p.rival, writer)
	p.step("again", func() { _ = p.insist("the caller releases again", c.sendRelease) })
	p.lose(c.hold, "renews", c.sendRenewal)
	p.release(next)
}

// repeatedWait joins the queue through one backend, and gets the key through the other.
func repeatedWait(p *play) {
	first, c := p.acquire(p.rival, writer), p.newCaller()
	p.step("wait", func() { // one step, so that the grant can overtake a slow request
		c.join()
		p.release(first)
		c.get()
	})
	c.renew()
	c.giveBack()
}

// repeatedTry sends a try for a queued claim, which finds the key held and so leaves the queue. A
// duplicate of that request then finds the key free.
func repeatedTry(p *play) { tryTwice(p, p.balancer.stay) }

// repeatedTryElsewhere is like repeatedTry, but the claim joins the queue through one backend and
// leaves it through the other.
func repeatedTryElsewhere(p *play) { tryTwice(p, func() {}) }

func tryTwice(p *play, afterJoin func()) {
	first, c := p.acquire(p.rival, writer), p.newCaller()
	c.join()
	afterJoin()
	c.claim.Queue = false
	p.step("try", func() {
		_ = p.call(c.sendAcquire) // if this is granted, the ledger reports it
		p.release(first)
		c.get()
	})
	c.renew()
	c.giveBack()
}

// expiredID asks with the ID of a claim that has run out, after a rival has had the key. The store
// may refuse the ID, or make a new grant. The old grant stays lost, and its release ends nothing.
func expiredID(p *play) {
	c := p.newCaller()
	c.get()
	p.injector.snapshot(p.key)
	p.settle()
	p.balancer.stay() // so the other backend knows nothing of the first grant
	c.expire()
	p.release(p.acquire(p.rival, writer))
	again := &caller{play: p, claim: c.claim}
	p.step("again", func() { _ = again.askFree() })
	for range p.balancer.backends {
		p.lose(c.hold, "renews its old grant", c.sendRenewal)
	}
	if !again.hearAnyCopy() {
		_ = p.insist("the caller withdraws", again.sendRelease)
		return
	}
	for range p.balancer.backends {
		p.lose(c.hold, "releases its old grant", c.sendRelease)
	}
	for range p.balancer.backends {
		again.renew()
	}
	again.giveBack()
}

// detachAndResume passes a lease on to another process.
func detachAndResume(p *play) {
	h := p.acquire(p.subject, writer)
	p.letTimePass()
	var handle string
	p.localHolder = true
	p.step("detach", func() { handle = p.detach(h) })
	p.localHolder = false
	p.restartStruck()
	p.letTimePass()
	p.step("resume", func() { p.resume(h, handle) })
	p.confirm(h)
	p.release(h)
}

// oldHandle downgrades a writer, lets another reader in, and then resumes the handle from before the
// downgrade, which must fail.
func oldHandle(p *play) {
	h := p.acquire(p.subject, writer)
	old := p.detach(h)
	p.resume(h, old)
	p.injector.snapshot(p.key)
	p.ledger.share(h)
	p.step("downgrade", func() {
		p.keep(h, "downgrades", func(ctx context.Context) error { return h.lease.Downgrade(ctx, p.subject.ReadLock(p.key)) })
	})
	handle, beside := p.detach(h), p.acquire(p.rival, reader)
	p.step("resume", func() {
		err := p.insist("the handle of the writer is resumed", func(ctx context.Context) error {
			_, err := p.subject.ResumeShared(ctx, old)
			return err
		})
		if !errors.Is(err, pawl.ErrLost) {
			p.t.Fatalf("two holders: the handle of a writer is resumed beside a reader, and gets the error %v", err)
		}
	})
	p.resume(h, handle)
	p.release(beside)
	p.release(h)
}

// period begins a job through one backend, and ends it through the other. The period is longer than
// the TTL, if the store allows that.
func period(p *play) {
	every := min(3*p.ttl, cmp.Or(p.traits.MaxTTL, 3*p.ttl))
	end := time.Now().Add(every)
	h := p.tryFree("the subject's run", p.subject.Once(p.key, periodtest.IntervalOn(p.traits, every)).Lock(), writer)
	p.letTimePass()
	p.step("renew", func() { p.keep(h, "renews", h.lease.Renew) })
	handle := p.detach(h)
	p.letTimePass()
	p.resume(h, handle)
	p.step("end", func() { p.keep(h, "releases", h.lease.Release) })
	if p.virtual {
		p.injector.deliverWithheld(afterNext, afterGrant, afterRelease)
		time.Sleep(time.Until(end) - time.Second)
	}
	p.endPeriod(h)
}

func (p *play) detach(h *hold) (handle string) {
	p.keep(h, "detaches", func(ctx context.Context) (err error) {
		handle, err = h.lease.Detach(ctx)
		return err
	})
	return handle
}

// resume resumes handle, and stores the new lease in h. Like the CLI it takes no resume lock, so that every
// fault hits the claim that travels.
func (p *play) resume(h *hold, handle string) {
	p.keep(h, "resumes", func(ctx context.Context) (err error) {
		h.lease, err = p.subject.ResumeShared(ctx, handle)
		return err
	})
}

// letTimePass sleeps for a tenth of the TTL if the clock is virtual. No renewal is due that early.
func (p *play) letTimePass() {
	if p.virtual {
		time.Sleep(p.ttl / 10)
	}
}
