package pawl

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/internal/term"
)

// A queue has the goroutines of one client that want the same key exclusively. Only its head
// has a claim in the store. It exists while one of them asks for the key or holds it.
//
// When the holder releases its lease, the next goroutine gets the same claim, without a
// round trip. Its token is the next of a block that the store reserved with the grant.
// docs/reference/performance.md shows what that gains. After Options.Handover leases the client
// releases the claim in the store, so that other processes get their turn.
//
// A lock that can't be handed over has a nil queue.
type queue struct {
	*queues // their mutex guards all fields
	key     string
	head    *waiter       // asks the store, or waits in the store's queue; nil if nobody does
	waiters []*waiter     // behind the head, in order of arrival
	lease   *Lease        // the last lease of this key here; nil once it has ended
	last    *Lease        // the same, but kept after the end
	since   time.Duration // when its holder got it
	watched bool          // a timer looks whether the lease lasts
	answer  answer        // the last one that the head heard
}

// Queues are the queues of one client. Their mutex may be taken while the mutex of a
// claim is held, never the other way round.
type queues struct {
	mu    sync.Mutex
	byKey map[string]*queue // guarded by mu
}

// A place is the part of a waiter that belongs to its queue.
type place struct {
	queue  *queue
	from   time.Duration // leases that began since then are in its way
	behind *Lease        // the lease that it waited for before it became the head; nil if none
	turn   chan struct{} // closed by the goroutine that takes the waiter out of the queue
	handed *Lease        // after turn: the lease that was handed over
	failed error         // after turn: why it has to give up. With neither, it is the head
}

// handsOver reports whether l waits with the others of its client for the key. It does
// not if it has a MinHold, because then a released key stays taken for this client too.
// If the caller renews the lease, it needs all of the TTL, and not what another one has
// left. If the store has no token blocks, each lease asks the store for its own token. But
// only one goroutine at a time does, so they don't crowd the store's queue.
func (l *Lock) handsOver() bool {
	c := l.client
	return l.exclusive() && c.opts.Handover > 1 && c.opts.RenewEvery >= 0 && l.minHold() == 0 && !l.alone
}

// awaitTurn waits until w is handed a lease, or may ask the store: then both results are
// nil. If the caller gives up at the moment of a hand-over, it still gets the lease.
func (w *waiter) awaitTurn() (*Lease, error) {
	c := w.lock.client
	if !w.waits || !w.lock.handsOver() || c.queues.join(w) {
		return nil, nil
	}
	if c.opts.Observer.Waiting != nil { // only then, because this takes longer than being handed a lease
		w.tell(w.queue.held(w))
	}
	select {
	case <-w.turn:
		return w.handed, w.failed
	case <-w.ctx.Done():
	case <-c.closed.Done():
	}
	err, held := w.stopped(), w.queue.held(w)
	if !w.queue.leave(w) {
		<-w.turn // somebody has taken w out of the queue, and will close it soon
		if w.handed != nil || w.failed != nil {
			return w.handed, w.failed
		}
		w.queue.resign(w)
	}
	if w.answer.trouble == nil && held != nil {
		w.answer.held = held
	}
	return nil, w.why(err)
}

// join puts w into the queue of its key, and reports whether it is the head.
func (qs *queues) join(w *waiter) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byKey[w.lock.key]
	if q == nil {
		w.queue = &queue{queues: qs, key: w.lock.key, head: w}
		qs.byKey[w.lock.key] = w.queue
		return true
	}
	w.place = place{queue: q, from: w.began, turn: make(chan struct{})}
	if q.lease != nil {
		w.from = q.lease.began
	}
	q.waiters = append(q.waiters, w)
	q.advance()
	return false
}

// leave takes w out of the queue, and tells it the last answer that the head heard. It
// reports false if w was no longer in the queue.
func (q *queue) leave(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiters, w)
	if i >= 0 {
		q.waiters, w.answer = slices.Delete(q.waiters, i, i+1), q.answer
	}
	return i >= 0
}

// change calls f with mu held, and then lets the queue advance. It does nothing if q is nil.
func (q *queue) change(f func()) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
	q.advance()
}

// After askAfter the first in the queue asks the store, instead of waiting any longer
// for the holder. The store may know what the holder does not: somebody has taken the
// lock by force, or the turn of this client is over.
const askAfter = 100 * time.Millisecond

// advance makes the first waiter the head, unless there is one, or the lease may be handed
// over soon. It is called with mu held.
func (q *queue) advance() {
	switch {
	case q.head != nil:
	case len(q.waiters) == 0:
		if q.lease == nil && q.byKey[q.key] == q {
			delete(q.byKey, q.key)
		}
	case q.lease == nil || !q.watched && q.age() >= askAfter:
		// If the store is in trouble, that counts from its beginning, but not from before
		// the new head arrived.
		w := q.waiters[0]
		q.head, q.waiters = w, slices.Delete(q.waiters, 0, 1)
		w.answer, w.behind = q.answer, q.inTheWay(w)
		w.answer.since = max(q.answer.since, w.began)
		close(w.turn)
	case !q.watched:
		q.watched = true
		time.AfterFunc(askAfter-q.age(), func() { q.change(func() { q.watched = false }) })
	}
}

// age returns how long the holder has had its lease.
func (q *queue) age() time.Duration { return q.lease.lock.client.now().At - q.since }

// hear notes the store's last answer to the head w, also for the waiters behind it.
func (q *queue) hear(w *waiter, a answer) {
	w.answer = a
	q.change(func() { q.answer = a })
}

// block returns how many tokens the head w asks for: one, unless others in the queue
// can use more. Don't waste tokens, because people read them.
func (q *queue) block(w *waiter) int {
	n, opts := 1, &w.lock.client.opts
	q.change(func() {
		if len(q.waiters) > 0 && q.waiters[0].lock.client.opts == *opts {
			n = opts.Handover
		}
	})
	return n
}

// granted notes that the head has got l.
func (q *queue) granted(l *Lease) {
	q.change(func() { q.give(l, l.lock.client.now()) })
}

// give makes l the lease of the queue. It is called with mu held.
func (q *queue) give(l *Lease, now term.Instant) {
	q.head, q.lease, q.last, q.since, q.answer = nil, l, l, now.At, answer{}
}

// resign notes that head has given up, unless it has got a lease. Waiters that were here
// during all of the trouble fail with the same error, so they don't all wait for it one after
// the other.
func (q *queue) resign(head *waiter) {
	q.change(func() {
		if q.head != head {
			return
		}
		c, a := head.lock.client, head.answer
		q.head, q.answer = nil, a
		if a.trouble == nil || c.now().At-a.since < c.opts.TTL {
			return
		}
		q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
			if w.began <= a.since {
				w.failed = a.trouble
				close(w.turn)
			}
			return w.failed != nil
		})
	})
}

// ended notes that l is over, and was not handed over.
func (q *queue) ended(l *Lease) {
	q.change(func() {
		if q.lease == l {
			q.lease = nil
		}
	})
}

// taken reports whether a goroutine of this client holds the key, or the last head has heard that
// it is held.
func (q *queue) taken() (taken bool) {
	q.change(func() { taken = q.lease != nil || q.answer.held != nil })
	return taken
}

// inTheWay returns the lease of this client that w waits for, or has waited for, or nil.
// It is called with mu held.
func (q *queue) inTheWay(w *waiter) *Lease {
	if q.last == nil || q.last.began < w.from {
		return nil
	}
	return q.last
}

// held returns the holder that w waits for, or nil if this client does not know it.
func (q *queue) held(w *waiter) *HeldError {
	q.mu.Lock()
	l, held, place := q.inTheWay(w), q.answer.held, slices.Index(q.waiters, w)+1
	if q.head != nil {
		place++
	}
	q.mu.Unlock()
	if l == nil || held != nil && l.Check(0) != nil {
		return held
	}
	return l.held(place)
}

// held returns the error for a claim that l leaves no room for.
func (l *Lease) held(place int) *HeldError {
	k := l.claim
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.client.now()
	claim, left := k.Claim, k.term.Left(now)
	claim.Grant.Token = l.token
	return &HeldError{
		Place:  place,
		Left:   left,
		Last:   l.token,
		Now:    k.client.time(now.At),
		Holder: Holder{Claim: claim, Held: true, Left: left, Age: now.At - l.began},
	}
}

// handOver ends the lease of k as released, and gives k to the first in the queue. It
// returns nil if nobody waits, or if the claim must be released in the store. That is so
// if the claim was asked for or downgraded, if its tokens are used up, or if an attempt without
// an answer may still reach the store. It is called with k.mu held. Call wake after unlocking.
func (q *queue) handOver(k *claim, now term.Instant) (wake func()) {
	c, l := k.client, k.lease
	left := k.Grant.Token + uint64(max(k.Grant.Block, 1)) - 1 - l.token // tokens left in the block
	t, ok := k.term.HandOver(now)
	if q == nil || !ok || !k.Exclusive() || left == 0 || k.notice != nil || c.closed.Err() != nil || k.late > now.At {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lease != l || q.head != nil { // a head waits in the store's queue, ahead of all who wait here
		return nil
	}
	i := slices.IndexFunc(q.waiters, func(w *waiter) bool { return w.ctx.Err() == nil })
	if i < 0 || q.waiters[i].lock.client.opts != c.opts {
		return nil // nobody is there, or it wants another TTL, say
	}
	w := q.waiters[i]
	q.waiters = slices.Delete(q.waiters, i, i+1)
	useUp := uint64(len(q.waiters)) >= left-1 // without the caller of l
	l.end(ErrReleased)
	k.term = t
	w.handed = k.lend(w, l.token+1, now.At)
	q.give(w.handed, now)
	q.advance()
	return func() {
		close(w.turn)
		if useUp {
			runtime.Gosched() // let the others run, which all wait for the next lease
		}
	}
}
