package faulttest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

var errLeft = errors.New("the caller does not wait for this backend any longer")

// A balancer is the subject's backend in the settings "travel" and "sticky". It passes the calls to
// its backends in turn, like a load balancer in front of two pawl serve instances.
type balancer struct {
	driver.Backend // handles the calls that change no claim
	play           *play

	mu       sync.Mutex
	backends []driver.Backend
	turn     int   // the index of the backend that got the last call
	strikes  int   // how many faults noteStrikes has seen
	struck   []int // the backends that had a fault and were not restarted yet
}

// newBalancer returns a balancer over the backend first. In the setting "travel", it opens a second
// backend.
func (p *play) newBalancer(first driver.Backend) *balancer {
	b := &balancer{Backend: p.others, play: p, backends: []driver.Backend{first}}
	if p.setting == travel {
		b.backends = append(b.backends, p.openSubject())
	}
	return b
}

// Traits implements driver.Backend.
func (b *balancer) Traits() driver.Traits { return b.play.traits }

// Acquire implements driver.Backend.
func (b *balancer) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.pass(ctx, c, driver.Backend.Acquire)
}

// Renew implements driver.Backend.
func (b *balancer) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.pass(ctx, c, driver.Backend.Renew)
}

// Release implements driver.Backend.
func (b *balancer) Release(ctx context.Context, c driver.Claim) error {
	_, err := b.pass(ctx, c, func(to driver.Backend, ctx context.Context, c driver.Claim) (driver.Grant, error) {
		return driver.Grant{}, to.Release(ctx, c)
	})
	return err
}

// Close implements driver.Backend.
func (b *balancer) Close() (err error) {
	for _, backend := range b.backends {
		err = errors.Join(err, backend.Close())
	}
	return err
}

// pass sends a call to the next backend. If a request stalls, pass returns errLeft, and the call
// continues in the background.
func (b *balancer) pass(ctx context.Context, c driver.Claim, call func(driver.Backend, context.Context, driver.Claim) (driver.Grant, error)) (driver.Grant, error) {
	in := b.play.injector
	b.mu.Lock()
	b.noteStrikes()
	b.turn = (b.turn + 1) % len(b.backends)
	to := b.backends[b.turn]
	in.logf(" at backend %d", b.turn)
	b.mu.Unlock()

	var (
		grant driver.Grant
		err   error
	)
	overtakes, done := in.withholds(afterGrant), make(chan struct{})
	deadline, _ := ctx.Deadline() // the core and the scenarios always set a deadline
	go func() {
		defer close(done)
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
		grant, err = call(to, ctx, c)
	}()
	select {
	case <-in.stalled:
		return driver.Grant{}, errLeft
	case <-done:
	}
	if overtakes && err == nil && grant.Token != 0 {
		in.deliverWithheld(afterGrant)
	}
	return grant, err
}

// stay makes the next call go to the same backend as the last one.
func (b *balancer) stay() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.turn = (b.turn + len(b.backends) - 1) % len(b.backends)
}

// noteStrikes attributes any new faults to the backend that got the last call. It is called with mu
// held.
func (b *balancer) noteStrikes() {
	in := b.play.injector
	in.change(func() {
		if in.strikes > b.strikes {
			b.strikes, b.struck = in.strikes, append(b.struck, b.turn)
		}
	})
}

// takeStruck returns the backends that had a fault since takeStruck was last called.
func (b *balancer) takeStruck() (struck []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteStrikes()
	struck, b.struck = b.struck, nil
	return struck
}

// restartStruck restarts each backend that had a fault. It does nothing while a slow request is
// stalled, so that the backend can still clean up after that request. Scenarios call it between their
// calls.
func (p *play) restartStruck() {
	if p.balancer == nil || p.injector.stalls(slow, slowRefused) {
		return
	}
	if !p.injector.stalls(slowAnswer) {
		p.awaitCalls()
	}
	if p.setting == travel && !p.localHolder {
		for _, i := range p.balancer.takeStruck() {
			p.restart(i)
		}
	}
	p.judge()
}

// restart closes the balancer's backend i, and opens a new one. A stalled response arrives after Close
// has returned, unless Close waits for it.
func (p *play) restart(i int) {
	b, closed := p.balancer, make(chan struct{})
	p.injector.logf("backend %d is closed, and opened again", i)
	go func() {
		defer close(closed)
		_ = b.backends[i].Close()
	}()
	select {
	case <-closed:
	case <-time.After(hangLimit):
		p.t.Fatalf("the Close of backend %d hangs", i)
	}
	p.injector.endStalls()
	p.awaitCalls()
	p.injector.restarted()
	p.checkGrants(fmt.Sprint("the restart of backend ", i))
	opened := p.openSubject()
	p.injector.snapshot(p.key)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends[i] = opened
}

// awaitCalls blocks until no backend call is in flight, including those that their caller has
// abandoned.
func (p *play) awaitCalls() {
	for end := time.Now().Add(hangLimit); ; time.Sleep(quietTime) {
		if _, underway := p.activity(); underway == 0 {
			return
		}
		if time.Now().After(end) {
			p.t.Fatal("a call of a backend hangs")
		}
	}
}
