package pawl

import (
	"cmp"
	"context"
	"time"

	"github.com/pawlock/pawl/internal/workers"
)

// A leavePlan takes a semaphore's waiter out of a long queue when no release could reach it in time.
//
// On an overloaded semaphore, the waiters at the front of the store's queue are always about to time
// out. If they stayed until their withdrawals, the store would reserve each free permit for one
// waiter after another that is too late to take it.
//
// Two round trips before its deadline, such a waiter therefore sends an attempt that either is
// granted or leaves the queue. After a later release, the notification and another attempt would end
// after the deadline. There is no fixed margin, because even 1 ms turns away callers that could
// still be served.
type leavePlan struct {
	inLongQueue bool          // the waiters ahead were once enough to take all permits. That is never so for a reader
	metStall    bool          // the first response came later than stallThreshold
	due         bool          // attempts now give up the place in the store's queue
	lastPlace   int           // in the store's queue, for the caller's error
	roundTrip   time.Duration // the shortest time that an attempt took
}

// stallThreshold is how late a first response must be to show that the store has stalled. The front of
// its queue is then full of abandoned claims, so leaving frees no permit. The waiter stays, because
// attempts to leave would delay the withdrawals of those claims, and with them the recovery.
const stallThreshold = 600 * time.Millisecond

// planLeaving records an attempt that found the key held, and decides whether w is in a long queue.
func (w *waiter) planLeaving(roundTrip time.Duration) {
	if w.claim.Exclusive() || !w.lock.client.traits.SingleRoundTrip {
		return
	}
	p := &w.leaving
	if firstResponse := p.lastPlace == 0; firstResponse {
		p.metStall = roundTrip > stallThreshold // a wait for the client's concurrency limit is no stall
	}
	p.roundTrip = min(cmp.Or(p.roundTrip, roundTrip), roundTrip)
	p.lastPlace = cmp.Or(w.answer.held.Place, p.lastPlace)
	if p.metStall {
		return
	}
	p.inLongQueue = p.inLongQueue || p.lastPlace > w.claim.Capacity/w.claim.Weight
}

// untilLeaving returns how much longer w stays in the store's queue, or never. w stays until its final
// attempt has returned, so that the responses of an earlier slow spell don't count as the round trip.
func (w *waiter) untilLeaving() time.Duration {
	p := &w.leaving
	if !p.inLongQueue || !w.madeFinalTry {
		return never
	}
	end, _ := w.ctx.Deadline()
	return max(0, time.Until(end)-2*p.roundTrip-w.timeForLaterLocks())
}

// timeForLaterLocks returns how long a Multi needs at least for the locks that follow w's. If w took a
// permit with less time left, the Multi would only have to give it back.
func (w *waiter) timeForLaterLocks() time.Duration {
	if w.multi == nil {
		return 0
	}
	return time.Duration(w.multi.locks-w.multi.index-1) * w.leaving.roundTrip
}

// waitOutsideQueue sleeps until the deadline. If the store has become faster, so that w has left too
// early, it returns nil instead, and w queues again.
func (w *waiter) waitOutsideQueue(ctx context.Context) error {
	if w.untilLeaving() > 0 {
		w.leaving.due = false
		return nil
	}
	w.mayBeStored = w.hasUnansweredAttempt() // otherwise no withdrawal is needed
	w.answer.held = new(*w.answer.held)
	w.answer.held.Place = w.leaving.lastPlace
	<-ctx.Done()
	return workers.Why(ctx)
}

// withoutDeadline lets the attempt that leaves the queue continue after its caller has returned, as
// after a cancellation. Otherwise a slightly late response would cost a connection.
type withoutDeadline struct{ context.Context }

// Deadline implements context.Context.
func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
