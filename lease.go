package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

// A Lease is one hold of a [Lock]. The client renews it in the background until it is
// released or lost. Its methods are safe for concurrent use.
type Lease struct {
	lock   *Lock
	claim  *claim          // granted by the store; after this lease another one may have it
	root   *Lease          // for a re-entrant lease, the lease around it; else nil
	values context.Context // those that the requests for it have: of the acquire, but without an end
	token  uint64
	began  time.Duration  // when the request that was granted was sent, or when the claim was handed over
	told   sync.WaitGroup // done when the observer has heard of the grant

	used  bool                    // guarded by claim.mu: its caller has got it, and can use it
	cause error                   // guarded by claim.mu: why it has ended, nil before
	over  time.Duration           // guarded by claim.mu: when it has ended, never before
	under map[any]func(why error) // guarded by claim.mu: ends each context and each lease that ends with this one
}

// A claim is one grant of the store to this client, and the state that all requests about
// it share. One lease has it at a time.
type claim struct {
	client *Client
	queue  *queue // of the goroutines that may have it next; nil if it is not handed over

	mu           sync.Mutex    // never held across I/O; taken before the mutexes of the queues and the keeper
	driver.Claim               // only Grant ever changes; guarded by mu
	lease        *Lease        // guarded by mu: the lease that has it now, or had it last
	term         term.Term     // guarded by mu
	lost         *LostError    // guarded by mu: why it was lost, nil if it was not
	gone         bool          // guarded by mu: the store has no trace of it any more
	releasing    chan struct{} // guarded by mu: closed when the release under way has ended
	doubt        bool          // guarded by mu: a release was sent, and its outcome is unknown
	released     error         // guarded by mu: the result of the confirmed release
	late         time.Duration // guarded by mu: until when an attempt without an answer may reach the store
	asked        chan struct{} // guarded by mu: closed when somebody has asked for the lease; made by Revoked
	notice       *Notice       // guarded by mu: the last request for the lease
	renewBy      time.Duration // guarded by mu: when the keeper gives up its renewal; never unless that is under way, 0 if there is none
	stopRenewal  func()        // guarded by mu: cancels that renewal; nil unless it is under way

	due   time.Duration // guarded by keeper.mu
	index int           // guarded by keeper.mu: its place in the heap, -1 if removed
}

// never is later than all other times.
const never = time.Duration(math.MaxInt64)

type leaseKey struct{}

// A carrier is a context with a lease and its token.
type carrier struct {
	context.Context
	lease *Lease
}

// Value implements context.Context.
func (c carrier) Value(key any) any {
	switch key.(type) {
	case leaseKey:
		return c
	case tokenKey:
		return c.lease.Token()
	}
	return c.Context.Value(key)
}

// newLease starts a lease for w, whose request was sent at sent and was granted. It
// returns nil if nothing useful is left of the grant.
func newLease(w *waiter, sent term.Instant) *Lease {
	c, o := w.lock.client, &w.lock.client.opts
	config := term.Config{RenewEvery: o.renewEvery(), Grace: o.Grace, Drift: o.Drift, MaxHold: o.MaxHold}
	t, ok := term.Start(config, w.claim.Grant.TTL, sent, c.now())
	if !ok {
		return nil
	}
	k := &claim{client: c, queue: w.queue, Claim: w.claim, term: t, late: w.late, index: -1}
	return k.lend(w, k.Grant.Token, sent.At)
}

// renewEvery returns the time between renewals, or a negative one if there are none.
func (o *Options) renewEvery() time.Duration { return cmp.Or(o.RenewEvery, o.TTL/3) }

// lend gives k to a new lease for w.
func (k *claim) lend(w *waiter, token uint64, began time.Duration) *Lease {
	l := &Lease{lock: w.lock, claim: k, values: context.WithoutCancel(w.ctx), token: token, began: began, over: never}
	l.told.Add(1)
	k.lease, k.asked = l, nil // nobody has asked for l
	return l
}

// announce tells the observer that w has got l.
func (l *Lease) announce(w *waiter) {
	defer l.told.Done()
	if c := l.lock.client; c.opts.Observer.Acquired != nil {
		c.opts.Observer.Acquired(w.ctx, l, c.now().At-w.began, w.attempts)
	}
}

// Context returns ctx for work that needs the lock. It ends when ctx or the lease ends,
// whichever is first, and [context.Cause] says why. After a release that is [ErrReleased],
// and after a loss an error that wraps a [*LostError].
//
// It also carries the lease and its token, for [Lock.Reentrant] and [TokenFromContext].
// You need not cancel it: it frees its resources when it ends.
func (l *Lease) Context(ctx context.Context) context.Context {
	inner, cancel := context.WithCancelCause(carrier{ctx, l})
	forget := context.AfterFunc(ctx, func() {
		l.claim.mu.Lock()
		defer l.claim.mu.Unlock()
		delete(l.under, inner)
	})
	l.claim.mu.Lock()
	defer l.claim.mu.Unlock()
	l.endWith(inner, func(why error) {
		forget()
		cancel(why)
	})
	return inner
}

// endWith lets x end with l. It is called with claim.mu held.
func (l *Lease) endWith(x any, end func(why error)) {
	if l.cause != nil {
		end(l.cause)
		return
	}
	if l.under == nil {
		l.under = make(map[any]func(error))
	}
	l.under[x] = end
}

// end ends l, and everything that ends with it, before it returns. Only the first call has
// an effect. It is called with claim.mu held.
func (l *Lease) end(why error) {
	if l.cause != nil {
		return
	}
	l.cause, l.over = why, l.claim.client.now().At
	for _, end := range l.under {
		end(why)
	}
	l.under = nil
}

// Token returns the fencing token. Its Number is greater than that of every earlier grant
// on the key, or 0 if the store has no tokens.
func (l *Lease) Token() Token {
	return Token{Key: l.lock.key, Shared: !l.exclusive(), Number: l.token}
}

// exclusive reports whether l holds all of its key.
func (l *Lease) exclusive() bool { return cmp.Or(l.root, l).lock.exclusive() }

// Key returns the name of the lock.
func (l *Lease) Key() string { return l.lock.key }

// ID returns the ID of the claim behind this lease, as [Client.Inspect] shows it. Leases
// that were handed over from one goroutine to the next have the same ID: see
// [Options.Handover].
func (l *Lease) ID() string { return l.claim.ID }

// Deadline returns when the lease ends unless it is renewed. The store keeps the key a
// margin longer than that. The deadline of a lease that has ended is in the past.
func (l *Lease) Deadline() time.Time {
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.client.time(min(k.term.End(), l.over))
}

// Valid reports whether the lease is still held. It reads the clock, so it is right even
// if the timer that ends [Lease.Context] is late, for example after a pause of the
// process. It says nothing about the time after it returns.
func (l *Lease) Valid() bool { return l.Check(0) == nil }

// Check returns nil if the lease lasts for at least d more, even without a renewal. Call
// it right before a side effect that takes d. If the lease has ended, the error wraps a
// [*LostError] or is [ErrReleased].
func (l *Lease) Check(d time.Duration) error {
	if l == nil {
		return errNothingHeld
	}
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.client.now()
	k.look(now)
	if l.cause != nil {
		return l.cause
	}
	if left := k.term.Left(now); left < d {
		return k.client.fail("check", k.Key, fmt.Errorf("%v left of the lease, less than %v", left, d))
	}
	return nil
}

// look ends the lease if its time is over, and reports whether a renewal is due. It is
// called with mu held.
func (k *claim) look(now term.Instant) (renew bool) {
	renew = k.term.Due(now)
	if k.term.State() == term.Lost && k.lost == nil {
		k.lose(&LostError{Reason: k.term.Reason()})
	}
	return renew
}

// lose ends the lease as lost. It is called once, with mu held.
func (k *claim) lose(err *LostError) {
	l := k.lease
	k.term.Lose(err.Reason)
	k.lost = err
	k.end(k.client.fail("hold", k.Key, err))
	k.queue.ended(l)
	if f := k.client.opts.Observer.Lost; f != nil {
		k.client.background(func() {
			l.told.Wait() // a lease that was handed over can be lost before its goroutine runs
			f(l, err)
		})
	}
}

// end ends the lease, and stops its renewals. It is called with mu held.
func (k *claim) end(why error) {
	k.lease.end(why)
	k.client.keeper.remove(k)
	if k.stopRenewal != nil {
		k.stopRenewal()
	}
}

// Renew restarts the lease now, before the next renewal is due. If the store says that
// the lease is lost, it ends. After any other error it goes on for as long as before.
//
// Renew does not change when the renewals in the background are sent, even if it fails.
func (l *Lease) Renew(ctx context.Context) error {
	if err := l.Check(0); err != nil {
		return err
	}
	k := l.claim
	if err := workers.Why(ctx); err != nil {
		return k.client.fail("renew", k.Key, err)
	}
	k.mu.Lock()
	timeout := k.term.Patience(k.client.now())
	k.mu.Unlock()
	r, later := workers.Ask(ctx, k.client.workers, timeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, k.renew(ctx) })
	if later != nil {
		return k.client.fail("renew", k.Key, r.Err)
	}
	return cmp.Or(l.Check(0), r.Err)
}

// renew sends one renewal and applies the answer: renewed, lost, refused or unknown. The last
// two change nothing. The lease ends in time even if renew never returns. It calls the
// observer without mu, because the observer may be slow or call the lease.
func (k *claim) renew(ctx context.Context) error {
	c := k.client
	k.mu.Lock()
	claim, l, ended := k.Claim, k.lease, k.lease.cause
	k.mu.Unlock()
	if ended != nil {
		return ended // released since the renewal was due
	}
	sent := c.now()
	claim.TTL = l.lock.ttl(sent.At - l.began)
	grant, err := c.backend.Renew(ctx, claim)

	k.mu.Lock()
	l, now := k.lease, c.now()
	left := k.term.Left(now)
	switch {
	case errors.Is(err, driver.ErrLost):
		if k.term.State() == term.Live {
			k.gone = true
			k.lose(asLost(err))
		}
	case err == nil:
		k.look(now)
		every := max(c.opts.renewEvery(), minRenewEvery)
		jitter := dice.N(l.values, every/5) - every/10
		if !k.term.Renewed(grant.TTL, sent, now, jitter) {
			k.tooLate(now)
			break
		}
		grant.Token, grant.Block = k.Grant.Token, k.Grant.Block // a renewal never changes them
		k.Grant = grant
		c.keeper.schedule(k)
		asked := k.hear(grant.Notice)
		k.mu.Unlock()
		if f := c.opts.Observer.Renewed; f != nil {
			f(l, now.At-sent.At, left)
		}
		if f := c.opts.Observer.Asked; f != nil && asked {
			f(l, *grant.Notice)
		}
		return nil
	case k.term.State() == term.Live:
		k.term.Failed(now)
		c.keeper.schedule(k)
		k.mu.Unlock()
		err = c.fail("renew", k.Key, err)
		if f := c.opts.Observer.RenewFailed; f != nil {
			f(l, err, left)
		}
		return err
	}
	defer k.mu.Unlock()
	return l.cause
}

// tooLate handles a renewal that succeeded after the lease had ended. The lease is not
// revived: the claim is withdrawn from the store. But the claim stays until the moment at
// which it would have ended without this renewal, grace included. It is called with mu
// held.
func (k *claim) tooLate(now term.Instant) {
	if k.lost != nil && !k.gone {
		end, claim := k.term.Deadline()+k.client.opts.Grace, k.kept(now)
		k.client.background(func() {
			_ = sleep(context.Background(), end-k.client.now().At)
			k.client.withdraw(claim, 0)
		})
	}
}

// releaseTimeout bounds how long Release waits for the store.
const releaseTimeout = 5 * time.Second

// Release gives the key back. It stops the renewals, and ends the context of the lease
// with [ErrReleased], before it sends anything.
//
// Release works even if ctx is cancelled, because a lease must also be released when the
// work was called off: it uses only the values of ctx. It waits for the store for up to 5
// seconds, but not beyond the end of the claim.
//
// If the lease had ended before, or if the store no longer has the claim, the error wraps
// a [*LostError]. Somebody may have deleted the claim, or taken the key by force, so your
// work may have overlapped with that of another holder. Any other error means that the
// store has not confirmed. Then the client repeats the release in the background until
// the claim has ended by itself. You may call Release again. A second release of the same
// lease is no error.
//
// In two cases Release returns nil although the store lost the claim after the last
// renewal:
//   - The claim was handed over to another goroutine that waits for the key
//     ([Options.Handover]). No request is sent, and that goroutine hears of the loss.
//     Set Handover to 1 if each release must ask the store.
//   - The answer was lost, and the release was repeated. Then the store can't tell who
//     ended the claim.
//
// Release of a nil lease, which a failed acquire returns, is [ErrInvalid].
func (l *Lease) Release(ctx context.Context) error {
	if l == nil {
		return errNothingHeld
	}
	if l.root != nil {
		return l.leave()
	}
	k, c := l.claim, l.claim.client
	k.mu.Lock()
	for k.lease == l && k.releasing != nil {
		other := k.releasing
		k.mu.Unlock()
		<-other // bounded by releaseTimeout
		k.mu.Lock()
	}
	if k.lease != l { // it was released before, and handed over
		k.mu.Unlock()
		return nil
	}
	now := c.now()
	if k.look(now); k.gone || k.lost != nil {
		defer k.mu.Unlock()
		return k.ended()
	}
	if wake := k.queue.handOver(k, now); wake != nil {
		k.mu.Unlock()
		c.opts.Observer.released(l, now.At-l.began, nil)
		wake()
		return nil
	}
	k.term.Release(now)
	k.end(ErrReleased)
	k.releasing = make(chan struct{})
	claim, end := k.kept(now), min(now.At+releaseTimeout, k.term.Deadline()+c.opts.Grace)
	k.mu.Unlock()
	return k.endRelease(claim, c.release(ctx, claim, end))
}

// endRelease notes the outcome of a release.
func (k *claim) endRelease(claim driver.Claim, err error) error {
	c := k.client
	now := c.now().At
	decided := err == nil || errors.Is(err, driver.ErrLost)
	k.mu.Lock()
	close(k.releasing)
	k.releasing = nil
	again := k.doubt
	if again {
		err = afterDoubt(err)
	}
	err = c.fail("release", claim.Key, err)
	k.doubt = !decided
	if decided {
		k.gone, k.released = true, err
	}
	l, end, late := k.lease, k.term.Deadline()+c.opts.Grace, k.late
	k.queue.ended(l)
	k.mu.Unlock()
	if decided {
		c.releaseAgain(claim, late)
	} else {
		claim := claim // goes to the heap only here
		c.background(func() {
			if end > c.now().At {
				_ = c.release(context.Background(), claim, end) // the caller already knows that the outcome is unknown
			}
			c.releaseAgain(claim, late)
		})
	}
	if !again {
		c.opts.Observer.released(l, now-l.began, err)
	}
	return err
}

// releaseAgain withdraws a claim that was released, in the background, if an attempt without
// an answer may reach the store until late, and take the key again.
func (c *Client) releaseAgain(claim driver.Claim, late time.Duration) {
	if late > c.now().At && claim.Keep == 0 {
		claim := claim // goes to the heap only here
		c.background(func() { c.withdraw(claim, late) })
	}
}

// ended returns the result of releasing a lease that has ended. If the clock ended the
// lease, the store may still have the claim. The caller has now stopped its work, so the
// claim can be withdrawn. It is called with mu held.
func (k *claim) ended() error {
	if k.lost == nil {
		return k.released
	}
	if !k.gone {
		k.gone = true
		claim, late := k.kept(k.client.now()), k.late
		k.client.background(func() { k.client.withdraw(claim, late) })
	}
	return k.client.fail("release", k.Key, k.lost)
}

// endClosed ends the lease because its client is being closed.
func (k *claim) endClosed() error {
	c := k.client
	k.mu.Lock()
	now := c.now()
	k.look(now)
	if k.term.State() != term.Live {
		k.mu.Unlock()
		return nil
	}
	k.gone = true
	k.lose(&LostError{Reason: driver.Closed})
	claim, end, late := k.kept(now), min(now.At+closeTimeout-time.Second, k.term.Deadline()), k.late
	k.mu.Unlock()
	err := c.release(context.Background(), claim, end)
	c.releaseAgain(claim, late)
	if errors.Is(err, driver.ErrLost) {
		err = nil
	}
	return c.fail("release", claim.Key, err)
}

// kept returns the claim as the release sends it. If the lease was used, the key stays
// taken until MinHold, or the period of a Once, has passed since the grant. It is called
// with mu held.
func (k *claim) kept(now term.Instant) driver.Claim {
	claim, l := k.Claim, k.lease
	if l.used {
		claim.Keep = max(0, l.lock.minHold()-(now.At-l.began))
	}
	return claim
}

// withdraw releases a claim that nobody wants: its acquire was cancelled, or the outcome
// is unknown. It tries until the store confirms, or the claim has ended by itself. An
// attempt may still reach the store until late, so withdraw releases once more after
// that.
func (c *Client) withdraw(claim driver.Claim, late time.Duration) {
	end := max(c.now().At, late) + claim.TTL
	for again := late > 0; ; again = false {
		err := c.release(context.Background(), claim, end)
		if err != nil && !errors.Is(err, driver.ErrLost) { // a claim that has ended needs no withdrawal
			c.opts.Observer.trouble("withdraw", claim.Key, err)
		}
		pause := late + lateSlack - c.now().At
		if !again || pause <= 0 || driver.Final(err) {
			return
		}
		_ = sleep(context.Background(), pause)
	}
}

// lateSlack allows for the difference between our deadline and the store's view of it.
const lateSlack = 10 * time.Millisecond

// release sends the release of claim until the store confirms it, at least once, but not
// beyond end on the client's clock. It returns nil or ErrLost if the store has decided,
// and otherwise the last failure. If the client of the store is closed, release gives up
// at once.
func (c *Client) release(ctx context.Context, claim driver.Claim, end time.Duration) error {
	ctx = context.WithoutCancel(ctx)
	doubt := false
	for next := 10 * time.Millisecond; ; next = min(2*next, time.Second) {
		// The timeout ends at end, but is long enough for one attempt. It does not grow
		// with long TTLs, because a request may be lost with any TTL.
		timeout := max(50*time.Millisecond, min(c.opts.TTL/6, 2*time.Second, end-c.now().At))
		r, _ := workers.Ask(ctx, c.workers, timeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.backend.Release(ctx, claim) })
		err := r.Err
		if doubt {
			err = afterDoubt(err)
		}
		if err == nil || errors.Is(err, driver.ErrLost) || driver.Final(err) || c.now().At+next >= end {
			return err
		}
		doubt = doubt || unknown(err)
		_ = sleep(context.Background(), next)
	}
}

// afterDoubt returns the error of a release that was sent before, with an unknown
// outcome. If the claim is gone, our first release has probably ended it, so that is
// success. Only if the store knows that somebody forced it, the error stays.
func afterDoubt(err error) error {
	if errors.Is(err, driver.ErrLost) && asLost(err).Reason != driver.Forced {
		return nil
	}
	return err
}

// asLost returns the details in a backend's ErrLost.
func asLost(err error) *LostError {
	if lost, ok := errors.AsType[*LostError](err); ok {
		return lost
	}
	return &LostError{Reason: driver.Expired}
}

// do calls f within l, and releases l.
func (l *Lease) do(ctx context.Context, f func(ctx context.Context, lease *Lease) error) (err error) {
	defer func() { err = errors.Join(err, l.Release(ctx)) }() // also when f panics
	return f(l.Context(ctx), l)
}
