package faulttest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A caller holds a claim like an HTTP client of pawl serve. It retries a request with the same claim
// ID, and nothing withdraws its claim in the background. Its handle never changes, so every request
// carries the first grant.
type caller struct {
	*play
	claim driver.Claim // its Grant field stays empty
	grant driver.Grant
	hold  *hold // nil while it has no grant
}

func (p *play) newCaller() *caller {
	const label = "the caller"
	return &caller{play: p, claim: driver.Claim{
		Key: p.key, ID: driver.NewIdentity(label).Next(), Label: label, Weight: 1, Capacity: 1, TTL: p.ttl, Block: 1, Persist: true,
	}}
}

// handle returns the claim with its grant.
func (c *caller) handle() driver.Claim {
	claim := c.claim
	claim.Grant = c.grant
	return claim
}

// sendAcquire sends one acquire request, and checks the grant if there is one.
func (c *caller) sendAcquire(ctx context.Context) error {
	g, err := c.balancer.Acquire(ctx, c.claim)
	switch {
	case err == nil:
		c.hear(g)
	case c.onQuorum() && !errors.Is(err, driver.ErrLost) && c.hearAnyCopy():
		return nil // on a quorum, only the backend that made a grant can return it again
	}
	return err
}

// hearAnyCopy reports whether any acquire request for this claim was granted, even one that the caller
// abandoned. It accepts each such grant as a response.
func (c *caller) hearAnyCopy() (granted bool) {
	for _, g := range c.told.valid() {
		if g.claim.ID == c.claim.ID {
			c.hear(g.claim.Grant)
			granted = true
		}
	}
	return granted
}

func (c *caller) hear(g driver.Grant) {
	switch {
	case c.hold == nil:
		c.injector.logf("the caller holds with the token %d", g.Token)
		c.hold, c.grant = c.ledger.ask(c.claim.Label, c.key, true), g
		c.ledger.grant(c.hold, g.Token)
	case g.Token != c.grant.Token:
		c.ledger.report(fmt.Sprintf("a hidden loss: the caller holds with the token %d, and a repeat of its acquire gets %d", c.grant.Token, g.Token))
	}
}

func (c *caller) sendRenewal(ctx context.Context) error {
	_, err := c.balancer.Renew(ctx, c.handle())
	return err
}

func (c *caller) sendRelease(ctx context.Context) error { return c.balancer.Release(ctx, c.handle()) }

// askFree acquires a key that has no other holder, retrying as needed. It returns nil or ErrLost.
func (c *caller) askFree() error {
	for end := time.Now().Add(hangLimit); ; time.Sleep(wakeEvery) {
		began := time.Now()
		err := c.insist("the caller asks", func(context.Context) error {
			ctx, cancel := context.WithTimeout(c.ctx, attemptLimit)
			defer cancel()
			return c.sendAcquire(ctx)
		})
		if !errors.Is(err, driver.ErrHeld) {
			return err
		}
		if !blocked(err, began) && (c.hold != nil || !c.inDoubt()) || c.hangs(&end) {
			c.t.Fatalf("a false refusal: nobody else has the key, and the caller gets %v", err)
		}
	}
}

// get acquires a key that has no other holder, or repeats that acquire. It fails the play on a loss.
func (c *caller) get() {
	if err := c.askFree(); err != nil {
		c.t.Fatalf("a false loss: the caller asks, and gets %v", err)
	}
}

// join queues the caller's claim behind a rival that holds the key.
func (c *caller) join() {
	c.claim.Queue = true
	if err := c.insist("the caller joins the queue", c.sendAcquire); !errors.Is(err, driver.ErrHeld) {
		c.t.Fatalf("a false loss: the caller joins the queue, and gets %v", err)
	}
}

func (c *caller) renew() { c.keep(c.hold, "renews", c.sendRenewal) }

// giveBack releases the key. It accepts ErrLost only after an earlier release had an unknown outcome.
func (c *caller) giveBack() {
	c.ledger.end(c.hold)
	unknown := false
	c.keep(c.hold, "releases", func(ctx context.Context) error {
		err := c.sendRelease(ctx)
		if unknown && errors.Is(err, driver.ErrLost) {
			return nil
		}
		unknown = unknown || !errors.Is(err, driver.ErrRefused)
		return err
	})
}

// expire renews the claim with a short TTL, and waits for it to expire. It ignores the result, because
// on the real clock the renewal itself may take longer than that TTL.
func (c *caller) expire() {
	c.ledger.end(c.hold)
	short := c.handle()
	short.TTL = max(c.traits.MinTTL, shortTTL)
	_ = c.insist("the caller lets its claim run out", func(ctx context.Context) error {
		_, err := c.balancer.Renew(ctx, short)
		return err
	})
	time.Sleep(short.TTL)
}
