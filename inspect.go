package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ctxvalue"
	"github.com/pawlock/pawl/internal/workers"
)

// A Holder is a claim on a key, as other clients see it. It has these fields, and more
// for backends:
//
//	Key         string        // the name of the lock
//	ID          string        // of the claim, for Client.ForceRelease
//	Label       string        // Options.Label of its client
//	Weight      int           // units that it takes of the Capacity
//	Capacity    int           // units that the key has
//	Grant.Token uint64        // the number of its fencing token, 0 while it waits
//	Held        bool          // it holds; otherwise it waits
//	Done        bool          // it was released, and stays for Left: the rest of a period, or of MinHold
//	Foreign     bool          // another program holds the lock, and ID is the value in the store
//	Left        time.Duration // until it ends, unless it is renewed; negative if it never does
//	Age         time.Duration // since it was granted or, while it waits, came; negative if unknown
type Holder = driver.Holder

// A State says who holds a key, and who waits:
//
//	Holders []Holder // the holders, then the waiters, in order of arrival
//	Waiting int      // how many wait, also beyond the limit of Inspect
//	Last    uint64   // the number of the last token on the key, 0 if none is known
//	Notices []Notice // who forced the key or asked for it, newest last
type State = driver.State

// inspectLimit is how many claims Inspect returns at most.
const inspectLimit = 100

// Inspect returns the holders of key, and then its waiters, at most 100 together. If the
// store can't be asked, it returns an [*Error].
//
// Goroutines of one client that wait for all of a key have one claim in the store, and other
// clients see only that. This client also counts the goroutines behind its own claim. They
// come last, and have no ID.
func (c *Client) Inspect(ctx context.Context, key string) (State, error) {
	key = strings.Clone(key)
	if err := driver.ValidateKey(key); err != nil {
		return State{}, c.fail("inspect", key, err)
	}
	s, err := c.inspect(ctx, key, inspectLimit)
	if err == nil {
		c.queues.addWaiters(&s, key, c.now().At)
	}
	return s, c.fail("inspect", key, err)
}

// addWaiters adds to s the goroutines that wait for key without a claim in the store.
func (qs *queues) addWaiters(s *State, key string, now time.Duration) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byKey[key]
	if q == nil {
		return
	}
	waiters := q.waiters
	if q.head != nil && !q.head.lock.client.traits.Fair { // such a store keeps no queue
		waiters = append([]*waiter{q.head}, waiters...)
	}
	s.Waiting += len(waiters)
	for _, w := range waiters {
		if len(s.Holders) >= inspectLimit {
			return
		}
		s.Holders = append(s.Holders, Holder{Claim: w.lock.claim(true), Left: -1, Age: max(0, now-w.began)})
	}
}

// Available returns how many more holders l has room for now: the free permits of a
// semaphore, and 1 or 0 for a mutex. All holders count, however many there are, and also
// those of other programs and of other kinds of lock. The lock of another program leaves
// no room. While somebody waits in the queue of the store, the result is 0, because
// nobody overtakes.
//
// The answer may be old when you read it. To get a permit, call [Lock.TryAcquire]. If the
// store can't keep such a lock, as a quorum can't keep a semaphore, the error is
// [ErrUnsupported].
func (l *Lock) Available(ctx context.Context) (int, error) {
	c := l.client
	claim := l.claim(false)
	claim.ID = c.identity.Next()
	if err := claim.Validate(c.traits); err != nil {
		return 0, c.fail("inspect", l.key, err)
	}
	if !claim.Exclusive() && !c.traits.Counting {
		return 0, c.fail("inspect", l.key, fmt.Errorf("%w: it has one holder at a time", ErrUnsupported))
	}
	// Each holder takes a unit or more, so more holders than units make no difference.
	s, err := c.inspect(ctx, l.key, l.capacity)
	if err != nil || s.Waiting > 0 {
		return 0, c.fail("inspect", l.key, err)
	}
	free := int64(l.capacity)
	for _, h := range s.Holders {
		free -= int64(h.Units())
	}
	return int(max(0, free)) / l.weight, nil
}

// lookTimeout limits requests that change no lock, if their context does not.
const lookTimeout = time.Minute

func (c *Client) inspect(ctx context.Context, key string, limit int) (State, error) {
	r, _ := workers.Ask(ctx, c.workers, lookTimeout, func(ctx context.Context) (State, error) { return c.backend.Inspect(ctx, key, limit) })
	return r.Value, r.Err
}

// List yields the holders of all keys that begin with prefix, in no order. The store goes
// on working meanwhile, so List may miss changes. If one key can't be read, List yields
// an error with a Holder that has only the Key, and goes on. After any other error it
// ends. If ctx ends before the list does, that is such an error.
func (c *Client) List(ctx context.Context, prefix string) iter.Seq2[Holder, error] {
	prefix = strings.Clone(prefix)
	return func(yield func(Holder, error) bool) {
		listing, cancel := context.WithCancel(ctx)
		defer cancel()
		type item struct {
			holder Holder
			err    error
		}
		items := make(chan item)
		go func() {
			defer close(items)
			for h, err := range c.backend.List(listing, prefix) {
				select {
				case items <- item{h, err}:
				case <-listing.Done():
					return
				}
			}
		}()
		for ctx.Err() == nil {
			select {
			case it, more := <-items:
				if ctx.Err() != nil {
					continue // the end of ctx may have cut the list short
				}
				if !more || !yield(it.holder, c.fail("list", cmp.Or(it.holder.Key, prefix), it.err)) {
					return
				}
			case <-ctx.Done():
			}
		}
		yield(Holder{}, c.fail("list", prefix, fmt.Errorf("%w: %w", workers.Why(ctx), workers.ErrNoAnswer)))
	}
}

// A Notice is a message to the holder of a lock:
//
//	Force bool      // the lock was taken by force; otherwise the holder is asked for it
//	By    string    // Options.Label of the client that sent it
//	Why   string    // the reason, as it was given
//	At    time.Time // when, on the clock of the store
type Notice = driver.Notice

// AskRelease asks the holders of key to release it. Each holder hears of it with its next
// renewal, within [Options].RenewEvery: its [Lease.Revoked] is closed, and [Lease.Notice]
// has the reason why and the label of this client. The holders decide when to release.
//
// If nobody holds the key, or a holder releases meanwhile, that is no error. A lock of
// another program can't be asked for: that is [ErrUnsupported]. If the store fails, some
// holders may have been asked. It does no harm to ask again.
func (c *Client) AskRelease(ctx context.Context, key, why string) error {
	key, why = strings.Clone(key), strings.Clone(why)
	if err := validateNotice(key, why); err != nil {
		return c.fail("revoke", key, err)
	}
	s, err := c.inspect(ctxvalue.RequireCurrent(ctx), key, driver.Unlimited)
	if err != nil {
		return c.fail("revoke", key, err)
	}
	var failed []error
	for _, h := range s.Holders {
		switch {
		case !h.Held:
		case h.Foreign:
			failed = append(failed, fmt.Errorf("%w: another program holds the key, and hears no notice", driver.ErrUnsupported))
		default:
			if err := c.revoke(ctx, key, h.ID, Notice{By: c.opts.Label, Why: why}); err != nil && !errors.Is(err, driver.ErrLost) {
				failed = append(failed, err)
			}
		}
	}
	return c.fail("revoke", key, errors.Join(failed...))
}

// ForceRelease takes key away from holder, an ID from [Client.Inspect]. The next in the
// queue gets the key at once.
//
// The old holder hears of it with its next renewal, with the reason why and the label of
// this client. Until then it may go on working, and only a fencing token stops its
// writes. [State].Notices shows for an hour who forced what, and why. If holder no longer
// holds key, ForceRelease returns [ErrLost].
//
// ForceRelease ends a claim. If the claim is handed over to another goroutine meanwhile
// ([Options].Handover), that one hears of it.
func (c *Client) ForceRelease(ctx context.Context, key, holder, why string) error {
	key, holder, why = strings.Clone(key), strings.Clone(holder), strings.Clone(why)
	if err := validateNotice(key, why); err != nil {
		return c.fail("revoke", key, err)
	}
	return c.fail("revoke", key, c.revoke(ctx, key, holder, Notice{Force: true, By: c.opts.Label, Why: why}))
}

func (c *Client) revoke(ctx context.Context, key, holder string, n Notice) error {
	r, _ := workers.Ask(ctx, c.workers, lookTimeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.backend.Revoke(ctx, key, holder, n) })
	return r.Err
}

// validateNotice returns a [*FieldError] if why can't be sent to a holder of key.
func validateNotice(key, why string) error {
	if invalid, ok := errors.AsType[*FieldError](driver.ValidateLabel(why)); ok {
		return &FieldError{Field: "why", Why: invalid.Why}
	}
	return driver.ValidateKey(key)
}

// Revoked returns a channel that is closed when somebody has asked for the lease with
// [Client.AskRelease]. The lease goes on: finish the work that must not stay half done,
// and then release it. If the lease ends, even by force, the channel stays open: watch
// [Lease.Context] for that.
func (l *Lease) Revoked() <-chan struct{} {
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	if !l.has(k) {
		return nil // a nil channel is never closed
	}
	if k.asked == nil {
		k.asked = make(chan struct{})
		if k.notice != nil {
			close(k.asked)
		}
	}
	return k.asked
}

// Notice returns the last request for the lease: who asked, and why. It is nil while
// [Lease.Revoked] is open.
func (l *Lease) Notice() *Notice {
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	if !l.has(k) {
		return nil
	}
	return k.notice
}

// has reports whether l, or the lease around it, still has k. It is called with k.mu
// held.
func (l *Lease) has(k *claim) bool { return k.lease == l || k.lease == l.root }

// hear takes the notice that came with a renewal, and reports whether it is new: the
// store repeats a notice with each renewal. It is called with mu held.
func (k *claim) hear(n *Notice) bool {
	if n == nil || n.Force || k.notice != nil && *k.notice == *n {
		return false
	}
	if k.notice == nil && k.asked != nil {
		close(k.asked)
	}
	k.notice = new(*n)
	return true
}
