package pawl

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/acquire"
	"github.com/pawlock/pawl/internal/holdings"
	"github.com/pawlock/pawl/internal/term"
)

// After a store has lost a claim, it can grant the key to a second caller of the client whose first lease is
// still valid. Package holdings decides when that caller may start. This file does what it says.

// clientHoldings has the claims under which work of a client may be running. Its mutex is taken after a
// claim's, and nothing is taken after it.
type clientHoldings struct {
	mu     sync.Mutex
	listed holdings.Holdings[*claim] // guarded by mu
}

// A holding is a claim's part of the [clientHoldings], whose mutex guards it. A claim is added and removed with
// its own mutex held too, so either mutex is enough to ask whether it is listed.
type holding struct {
	entry   holdings.Entry[*claim]
	changed chan struct{} // closed at the entry's next change; nil unless a new lease waits for that
	freshAt time.Duration // when a new lease may next have the claim renewed
}

// withoutRivals returns a lease from get that conflicts with no other work of this client. It calls get again
// if the first lease was the lost one.
func (w *waiter) withoutRivals(get func() (*Lease, error)) (*Lease, error) {
	for {
		l, err := get()
		if err != nil {
			return nil, err
		}
		wait := w.addHolding(l)
		if wait == nil {
			return l, nil
		}

		w.askAboutLaterLocks()
		action, err := w.outwait(l, wait)
		if action == holdings.Deliver {
			return l, nil
		}
		w.giveBack(l)
		if action != holdings.StartOver {
			return nil, err
		}

		w.place = place{}
		w.call = acquire.Call{}
		w.claim = w.lock.claim(w.waits)
	}
}

// addHolding lists the claim of l, and returns nil if the caller may have l now. Otherwise the client keeps l
// alive whatever its options, and hides it from the observer, until [waiter.confirm].
func (w *waiter) addHolding(l *Lease) *holdings.Wait[*claim] {
	k, c := l.claim, w.lock.client
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.entry.Listed(), // the claim was handed over
		k.term.State() != term.Live: // nothing would remove it again
		return nil
	}

	c.holdings.mu.Lock()
	rivals := c.holdings.listed.Add(&k.entry, k, &k.Claim)
	c.holdings.mu.Unlock()
	if len(rivals) == 0 {
		return nil
	}

	now := c.now()
	config := w.lock.termConfig()
	config.MaxHold = 0
	if config.RenewEvery < 0 {
		config.RenewEvery = c.opts.TTL / 3
	}
	k.term.Reconfigure(config, now)
	l.hiddenBy.Store(w)
	c.keeper.schedule(k)
	return holdings.NewWait(&k.entry, rivals, w.caller(), now.At)
}

// caller describes w to the wait for its rivals.
func (w *waiter) caller() holdings.Caller {
	caller := holdings.Caller{Patience: timeLeft(w.ctx) / 2, Resumes: w.lock.resumed}
	if w.multi != nil {
		caller.Patience = w.multi.rivals.sharePatience(caller.Patience, w.lock.client.now().At)
	}

	switch limits := w.lock.onceWait(); {
	case !w.waits:
	case limits != nil:
		if left := limits.Holder - w.waited(); left > holdings.TryLimit { // or a job would be skipped where a try succeeds
			caller.Wait = left
		}
	default:
		caller.Wait = never // the context ends the wait
	}
	return caller
}

// multiRivals lets the locks of one call of a [Multi] wait for their rivals together. Nothing is taken after
// its mutex.
type multiRivals struct {
	mu           sync.Mutex
	patientUntil time.Duration // guarded by mu: 0 until a lock has had rivals
	askAt        time.Duration // guarded by mu: when the store may next be asked about the later locks
}

// sharePatience returns what is left of the patience of the first lock that had rivals.
func (m *multiRivals) sharePatience(patience, now time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.patientUntil == 0 {
		m.patientUntil = now + patience
	}
	return max(0, m.patientUntil-now)
}

// takeTurnToAsk reports true at most once in holdings.AskEvery.
func (m *multiRivals) takeTurnToAsk(now time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now < m.askAt {
		return false
	}
	m.askAt = now + holdings.AskEvery
	return true
}

// askAboutLaterLocks asks the store about the leases that are in the way of the remaining locks of w's Multi. A
// store that has lost one key has probably lost those too. Their holders are then told now, and their margins
// run together instead of one after another.
func (w *waiter) askAboutLaterLocks() {
	c := w.lock.client
	if w.multi == nil || !w.multi.rivals.takeTurnToAsk(c.now().At) {
		return
	}
	for _, l := range w.multi.later {
		claim := l.claim(w.waits)
		c.holdings.mu.Lock()
		inTheWay := c.holdings.listed.InTheWay(&claim)
		c.holdings.mu.Unlock()
		c.askStore(inTheWay)
	}
}

// outwait waits for the rivals of l. It returns what follows, and the caller's error unless that is Deliver.
func (w *waiter) outwait(l *Lease, wait *holdings.Wait[*claim]) (holdings.Action, error) {
	c := w.lock.client
	for {
		now := c.now().At
		step, changed := c.holdings.next(wait, now)
		switch step.Do {
		case holdings.Renew:
			return w.confirm(l, wait)
		case holdings.Refuse:
			return holdings.Refuse, w.lock.refusal(step.Blocker.held())
		}

		fresh, repeated := c.holdings.splitRepeated(step.Ask, now)
		c.askStore(fresh)
		c.lookUps.ask(repeated)
		for _, rival := range fresh {
			rival.mu.Lock()
			c.keeper.expedite(rival, holdings.AskEvery)
			rival.mu.Unlock()
		}

		timer := time.NewTimer(step.For)
		select {
		case <-changed:
		case <-timer.C:
		case <-w.ctx.Done():
		case <-c.closed.Done():
		}
		timer.Stop()

		if why := c.stopped(w.ctx); why != nil {
			blocked := acquire.Summary{Answer: acquire.Answer{Held: step.Blocker.held()}}
			return holdings.Refuse, blocked.Explain(why)
		}
	}
}

// next returns the next step of wait. For a sleep, it also returns a channel that is closed when the blocker
// changes.
func (h *clientHoldings) next(wait *holdings.Wait[*claim], now time.Duration) (holdings.Step[*claim], <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	step := wait.Next(now)
	if step.Do != holdings.Sleep {
		return step, nil
	}
	if step.Blocker.changed == nil {
		step.Blocker.changed = make(chan struct{})
	}
	return step, step.Blocker.changed
}

// splitRepeated separates the rivals that were renewed for a new lease within holdings.AskEvery. One look-up
// serves those. Otherwise each caller that refills a lost semaphore would renew all permits before its own.
func (h *clientHoldings) splitRepeated(rivals []*claim, now time.Duration) (fresh, repeated []*claim) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, k := range rivals {
		if now < k.freshAt {
			repeated = append(repeated, k)
			continue
		}
		fresh = append(fresh, k)
		if automatic := k.client.opts.RenewEvery >= 0; automatic {
			k.freshAt = now + holdings.AskEvery
		}
	}
	return fresh, repeated
}

// held returns the HeldError for a caller that has k as a rival.
func (k *claim) held() *HeldError {
	k.mu.Lock()
	l := k.lease
	k.mu.Unlock()
	return l.held(0)
}

// confirm renews l, whose rivals are settled, and returns the results of [waiter.outwait]. If the caller is
// to get l, confirm undoes what [waiter.addHolding] has changed.
func (w *waiter) confirm(l *Lease, wait *holdings.Wait[*claim]) (holdings.Action, error) {
	k, c := l.claim, w.lock.client
	ctx, stop := c.whileOpen(w.ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, min(c.opts.TTL/3, attemptTimeout))
	defer cancel()
	err := l.Renew(ctx)

	k.mu.Lock()
	defer k.mu.Unlock()
	err = cmp.Or(l.cause, err)
	if why := c.stopped(w.ctx); why != nil && err != nil {
		return holdings.Fail, why
	}
	result := holdings.Confirmed
	switch {
	case l.cause != nil:
		result = holdings.Lost
	case err != nil:
		result = holdings.Failed
	}

	c.holdings.mu.Lock()
	action := wait.Renewed(result)
	c.holdings.mu.Unlock()
	if action != holdings.Deliver {
		if failed, ok := errors.AsType[*Error](err); ok {
			err = failed.Err // obtain wraps it again
		}
		return action, err
	}

	k.term.Reconfigure(w.lock.termConfig(), c.now())
	if !w.hidden() {
		l.hiddenBy.Store(nil)
		k.notice = nil // the observer has missed it, and the store repeats it in the next renewal
	}
	return action, nil
}

// giveBack ends l, which the caller will not get.
func (w *waiter) giveBack(l *Lease) {
	switch {
	case w.lock.resumed:
		endResumeLock(l.abandonResumed(), nil) // now, so that the caller can retry
	case !l.discard():
		_ = l.Release(w.ctx) // it is lost, so this only withdraws what the store may have left
	}
}

// The methods below tell the holdings what has happened to a claim. They are called with its mutex held.

// doubt returns the argument of [claim.confirmHolding], for a request that is about to be sent.
func (k *claim) doubt() holdings.Doubt {
	h := &k.client.holdings
	h.mu.Lock()
	defer h.mu.Unlock()
	return k.entry.Doubt()
}

// confirmHolding records that the store has found k. It reports whether a new lease needs a later response.
func (k *claim) confirmHolding(doubt holdings.Doubt) (askAgain bool) {
	k.updateHolding(func(*holdings.Holdings[*claim]) { askAgain = k.entry.Confirm(doubt) })
	return askAgain
}

// shrinkHolding records a downgrade.
func (k *claim) shrinkHolding() {
	k.updateHolding(func(h *holdings.Holdings[*claim]) { h.Shrink(&k.entry, k.Units()) })
}

// removeHolding records that no new lease has to wait for k.
func (k *claim) removeHolding() {
	k.updateHolding(func(h *holdings.Holdings[*claim]) { h.Remove(&k.entry) })
}

// loseHolding records that k's holder has just been told of a loss that it could not foresee. k stays listed
// while its work stops, unless Release comes sooner.
func (k *claim) loseHolding() {
	loss := holdings.Loss{Forced: k.lost.Reason == driver.Forced, Working: k.lease.working > 0, TTL: k.client.opts.TTL}
	var margin time.Duration
	k.updateHolding(func(h *holdings.Holdings[*claim]) { margin = h.Lose(&k.entry, loss) })
	if margin == 0 {
		return
	}
	time.AfterFunc(margin, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.removeHolding()
	})
}

// updateHolding calls f with the holdings locked, and wakes the new leases that wait for k.
func (k *claim) updateHolding(f func(*holdings.Holdings[*claim])) {
	h := &k.client.holdings
	h.mu.Lock()
	f(&h.listed)
	if k.changed != nil {
		close(k.changed)
		k.changed = nil
	}
	h.mu.Unlock()
}
