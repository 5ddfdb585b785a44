package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ctxvalue"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// A waiter is one call of Acquire: a claim, and the attempts to get it granted.
type waiter struct {
	ctx      context.Context // of the call
	lock     *Lock
	claim    driver.Claim
	waits    bool          // until there is room, in the store's queue or without a place there
	inside   bool          // its caller runs under a lease of the same key
	multi    *multiStep    // nil unless its caller is a Multi
	began    time.Duration // when it was called
	attempts int
	answer   answer        // the last one of the store
	fails    int           // how often the store has failed in a row
	late     time.Duration // until when an attempt without an answer may reach the store
	told     bool          // the observer knows that it waits
	spins    int           // how many waits in a row ended at once
	last     bool          // it has made its last try before the deadline
	placed   bool          // the store has told its ID a place in the queue
	stored   bool          // an attempt may have left the claim in the store
	place                  // among the goroutines of this client
}

// An answer is the reason why the store has not granted a claim: the key is held, or the
// store has failed.
type answer struct {
	held    *HeldError
	trouble error
	since   time.Duration // when the trouble began, or its first denial came
	denied  bool          // a denial was part of the trouble
}

// obtain calls get for a lease, tells the observer, and gives the lease to the keeper.
func (w *waiter) obtain(op string, get func() (*Lease, error)) (*Lease, error) {
	c, key := w.lock.client, w.lock.key
	c.begin()
	defer c.end()
	w.began = c.now().At
	if f := c.opts.Observer.Acquiring; f != nil {
		f(w.ctx, key)
	}
	l, err := get()
	if err != nil {
		err = c.fail(op, key, err)
		if f := c.opts.Observer.NotAcquired; f != nil {
			f(w.ctx, key, c.now().At-w.began, err)
		}
		return nil, err
	}
	l.announce(w)
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	c.keeper.schedule(k)
	if c.closed.Err() != nil { // Close may have asked the keeper too early to find k
		c.background(func() { _ = k.endClosed() })
		return nil, c.fail(op, key, ErrClosed)
	}
	l.used = true
	return l, nil
}

// attemptTimeout limits an attempt if a third of the TTL is longer.
const attemptTimeout = 5 * time.Second

// errTooLate means that the grant came so late that the lease was over before it began.
var errTooLate = errors.New("the store responded so late that the lease had already expired; a longer TTL may help")

// run makes attempts until one is granted, or there is a reason to stop. If it returns
// without a lease, the claim is being withdrawn from the store.
func (w *waiter) run() (*Lease, error) {
	c := w.lock.client
	w.claim.ID = c.nextID()
	rule := retry.Wait{Rights: &c.rights, Key: w.claim.Key, TTL: c.opts.TTL}
	for {
		if err := w.stopped(); err != nil {
			return nil, w.giveUp(err)
		}
		timeout := min(c.opts.TTL/3, attemptTimeout)
		turn, err := w.awaitAttempt(timeout)
		if err != nil {
			return nil, err
		}
		queued, outage := turn.Waited()
		w.answer.since += queued - outage // the store has answered others in that time
		claim := w.claim
		claim.Block = w.queue.block(w)
		w.attempts++
		sent := c.now()
		r, later := workers.AskUntil(w.ctx, c.closed.Done(), c.workers, timeout, func(ctx context.Context) (driver.Grant, error) {
			return turn.Acquire(ctx, c.backend, claim)
		})
		if err := w.stopped(); later != nil && err != nil {
			w.withdraw(later, c.at(r.Deadline))
			return nil, w.why(err)
		}
		if unknown(r.Err) {
			w.late = max(w.late, c.at(r.Deadline))
		}
		w.stored = w.stored || !errors.Is(r.Err, driver.ErrRefused)
		rule.Note(r.Err)
		switch err := r.Err; {
		case err == nil:
			w.claim.Grant = r.Value
			if lease := newLease(w, sent); lease != nil {
				w.queue.granted(lease)
				return lease, nil
			}
			if err := w.again(errTooLate, sent.At); err != nil {
				return nil, err
			}
		case errors.Is(err, driver.ErrHeld):
			w.fails = 0
			w.queue.hear(w, answer{held: asHeld(err)})
			w.placed = w.placed || w.answer.held.Place > 0
			w.compareCapacities()
			switch {
			case !w.waits:
				return nil, w.endHeld()
			case w.leftForHolder() <= 0:
				return nil, w.skipPeriod()
			case w.inside:
				w.withdraw(nil, 0) // the one ahead of us may wait for the lease that we run under
				return nil, fmt.Errorf("%w: %w", ErrDeadlock, w.answer.held)
			}
			if err := w.wait(c.now().At - sent.At); err != nil {
				return nil, w.giveUp(err)
			}
		case !w.waits && w.attempts == 1 && retry.Disconnected(err):
			// The next attempt has the same ID, so it finds a grant whose response was lost.
		case !w.waits && w.late > 0:
			w.withdraw(nil, 0)
			return nil, retry.Unknown(err)
		case !w.waits, rule.Hopeless(err, c.now().At, w.inspect):
			if w.attempts > 1 || unknown(err) || errors.Is(err, driver.ErrLost) {
				w.withdraw(nil, 0) // the claim may be in the store
			}
			return nil, err
		default:
			if err := w.again(err, sent.At-outage); err != nil {
				return nil, err
			}
		}
	}
}

// inspect returns the error with which the store answers a look at key.
func (w *waiter) inspect(key string) error {
	c := w.lock.client
	r, _ := workers.AskUntil(w.ctx, c.closed.Done(), c.workers, min(c.opts.TTL/3, attemptTimeout), func(ctx context.Context) (driver.State, error) {
		return c.backend.Inspect(ctx, key, 1)
	})
	return r.Err
}

// stopped returns why w has to give up, or nil: its context has ended, or the client is closed.
func (w *waiter) stopped() error {
	if w.lock.client.closed.Err() != nil {
		return ErrClosed
	}
	return workers.Why(w.ctx)
}

// again handles an error of the store, which has been failing since sent. It returns nil
// after a pause, if another attempt makes sense, or an error if the trouble has lasted too
// long. The next attempt uses the same claim, so it finds a grant whose answer was lost.
// Only if the store says that the claim has ended, it gets a new ID.
func (w *waiter) again(err error, sent time.Duration) error {
	c := w.lock.client
	if why := w.stopped(); why != nil && (w.answer.held != nil || w.behind != nil) {
		return w.giveUp(why) // the request failed because its time was over: the key is held as before
	}
	since, denied := w.answer.since, w.answer.denied || retry.Denied(err)
	if w.answer.trouble == nil || denied != w.answer.denied { // a server that was down may be starting
		since = sent
	}
	if retry.Outwait(w.ctx, err) {
		since = c.now().At // the store has answered that it needs time
	}
	w.queue.hear(w, answer{trouble: err, since: since, denied: denied})
	w.fails++
	if !w.waits || c.now().At-since >= w.longestOutage() {
		w.withdraw(nil, 0)
		return err
	}
	c.opts.Observer.trouble("acquire", w.claim.Key, err)
	if errors.Is(err, driver.ErrLost) || errors.Is(err, errTooLate) {
		w.withdraw(nil, 0)
		w.claim.ID, w.claim.Grant, w.placed, w.stored = c.nextID(), driver.Grant{}, false, false
	}
	ctx, stop := c.whileOpen(w.ctx)
	defer stop()
	pause := min(time.Second, 20*time.Millisecond<<min(w.fails-1, 6))
	if err := sleep(ctx, pause/2+dice.N(ctx, pause)); err != nil {
		return w.giveUp(err)
	}
	return nil
}

// lastTry is how long before its deadline a waiter tries for the last time, besides
// the time that two answers take.
const lastTry = 20 * time.Millisecond

// wait returns when another attempt may succeed, after a third of the TTL at the latest.
// Without an attempt the store does not keep our place in the queue any longer. It also
// returns shortly before the caller's deadline, once: if another program frees the key, or
// a message is lost, the store wakes nobody. took is the time that its last answer took.
func (w *waiter) wait(took time.Duration) error {
	c, claim, held := w.lock.client, w.claim, w.answer.held
	w.tell(held)
	ctx, stop := c.whileOpen(w.ctx)
	defer stop()
	limit, last := min(c.opts.TTL/3, w.leftForHolder()), false
	if end, ok := ctx.Deadline(); ok && !w.last {
		left := time.Until(end)
		if early := left - min(left/2, lastTry+2*took); early <= limit {
			limit, last = early, true
		}
	}
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	sent := c.now()
	r, later := workers.Ask(bounded, c.workers, limit, func(context.Context) (struct{}, error) {
		return struct{}{}, c.backend.Wait(ctxvalue.WithLifetime(bounded, c.closed), claim, held)
	})
	ended := workers.Why(bounded) != nil
	w.last = w.last || last && ended
	switch {
	case later != nil || ended:
		return workers.Why(ctx)
	case r.Err != nil:
		// If the backend can't wait, pause, so that we don't send requests without end.
		return sleep(ctx, 50*time.Millisecond+dice.N(ctx, 100*time.Millisecond))
	case c.now().At-sent.At >= time.Millisecond:
		w.spins = 0
		return nil
	}
	// Do the same if the backend always wakes us too early. Once or twice is normal:
	// another client may have been faster.
	if w.spins++; w.spins > 5 {
		return sleep(ctx, 5*time.Millisecond+dice.N(ctx, 10*time.Millisecond))
	}
	return nil
}

// sleep waits for d, or until ctx ends. Then it says why.
func sleep(ctx context.Context, d time.Duration) error {
	if workers.Sleep(ctx, d) != nil {
		return workers.Why(ctx)
	}
	return nil
}

// compareCapacities tells the observer, once, if the holder in the way has another
// capacity for the key than we do. It ignores exclusive claims, because a mutex may share
// its key with a semaphore.
func (w *waiter) compareCapacities() {
	h := w.answer.held.Holder
	if w.told || h.Foreign || h.Capacity == 0 || h.Capacity == w.claim.Capacity || h.Exclusive() || w.claim.Exclusive() {
		return
	}
	w.lock.client.opts.Observer.trouble("acquire", w.claim.Key, fmt.Errorf(
		"this client uses a capacity of %d for the key, but %s uses %d: give all clients the same capacity", w.claim.Capacity, h.Label, h.Capacity))
}

// tell tells the observer, once, that w waits.
func (w *waiter) tell(held *HeldError) {
	if f := w.lock.client.opts.Observer.Waiting; f != nil && !w.told && held != nil {
		f(w.claim.Key, held)
	}
	w.told = w.told || held != nil
}

// giveUp withdraws the claim, and returns err with the reason of the wait.
func (w *waiter) giveUp(err error) error {
	if w.attempts > 0 {
		w.withdraw(nil, 0)
	}
	return w.why(err)
}

func (w *waiter) why(err error) error {
	held := w.answer.held
	if held == nil && w.answer.trouble == nil && w.behind != nil {
		held = w.behind.held(1)
	}
	switch {
	case held != nil:
		return fmt.Errorf("%w while waiting: %w", err, held)
	case w.answer.trouble != nil && !errors.Is(w.answer.trouble, workers.ErrNoAnswer):
		return fmt.Errorf("%w while the store was failing: %w", err, w.answer.trouble)
	case w.attempts > 0:
		return fmt.Errorf("%w: %w", err, workers.ErrNoAnswer)
	}
	return err
}

// withdraw takes the claim back in the background. If an attempt is under way, its answer
// comes on later, and withdraw waits for that first. A release that overtook the acquire
// would leave a lock that nobody holds. After until the store won't grant it any more.
func (w *waiter) withdraw(later <-chan workers.Reply[driver.Grant], until time.Duration) {
	c, claim, late, first := w.lock.client, w.claim, w.late, !w.stored
	if later == nil && !w.stored {
		return // a store that is down would get all these withdrawals when it returns
	}
	c.background(func() {
		if later != nil {
			timer := time.NewTimer(until + lateSlack - c.now().At)
			defer timer.Stop()
			select {
			case r := <-later:
				switch {
				case r.Err == nil:
					claim.Grant = r.Value
				case unknown(r.Err):
					late = max(late, until)
				case first && (errors.Is(r.Err, driver.ErrRefused) || errors.Is(r.Err, driver.ErrHeld) && !claim.Queue):
					return // it left no trace, and no attempt before it is in the queue
				}
			case <-timer.C:
				late = max(late, until)
			}
		}
		c.withdraw(claim, late)
	})
}

// asHeld returns the details in a backend's ErrHeld.
func asHeld(err error) *HeldError {
	if held, ok := errors.AsType[*HeldError](err); ok {
		return held
	}
	return &HeldError{Left: -1}
}

// unknown reports whether we can't know from err what the store has done.
func unknown(err error) bool {
	return err != nil &&
		!errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrLost) && !errors.Is(err, driver.ErrRefused) && !driver.Final(err)
}
