package record

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backlog"
	"github.com/pawlock/pawl/internal/workers"
)

// attempt applies requests of one lane to the line of k, with at most one swap.
// It answers them, or returns them if they have to begin again.
//
// The answer to a change counts only if the store has confirmed the record: either the swap
// succeeded, or the record was loaded after the request came and a [Confirmer] has agreed.
func (b *backend) attempt(k *known, batch []*request) (again []*request) {
	ctx, free := shared(batch)
	defer free()
	looks := batch[0].lane == looking
	k.adopt()
	clock, slack := k.clock()
	loaded := !k.serves(batch, clock, slack)
	if loaded {
		if looks {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, max(lookTimeout<<k.slowLooks, 4*k.at.Sub(k.sent)), errSlowLook)
			defer cancel()
		}
		if err := k.load(ctx, b.store); err != nil {
			if looks && errors.Is(workers.Why(ctx), errSlowLook) {
				k.slowLooks = min(k.slowLooks+1, maxSlowLooks)
				return batch
			}
			fail(batch, refused(err))
			return nil
		}
		clock, slack = k.now, 0
	}
	if batch = k.commit(k.dropResting(batch, clock)); len(batch) == 0 {
		return nil
	}
	l := k.line.clone()
	now := l.at(clock)
	if looks {
		l.apply(batch, now)
		k.waiters.Wake(&l.Line)
		answer(batch)
		return nil
	}
	before := l.clone()
	// A claim must last for its TTL even if the store's clock is ahead.
	latest := driver.Instant{Clock: now.Clock + slack, Wall: now.Wall.Add(slack)}
	if b.relativeTimes {
		latest.Wall = now.Wall // a token from the future would outlast its record
	}
	edit := k.waiters.Edit(&l.Line, l.backlogs, latest)
	l.edit = edit
	deadline := l.apply(batch, latest)
	l.edit, l.backlogs = nil, edit.Notes
	if !l.setBack && l.equal(before) {
		if !loaded && slices.ContainsFunc(batch, func(r *request) bool { return r.loadedBy != k }) {
			k.forget()
			return batch
		}
		switch current, err := b.confirm(ctx, k, batch[0].lane); {
		case err != nil:
			fail(batch, refused(err))
			return nil
		case !current:
			k.forget()
			return batch
		}
		edit.Commit()
		answer(batch)
		return nil
	}
	l.history = l.history.add()
	state, err := l.encode()
	if err != nil {
		fail(batch, refused(err))
		return nil
	}
	w := Write{State: state, Until: clock.Add(l.unused(now)), Wakes: l.next(now)}
	w.Grants = slices.ContainsFunc(batch, func(r *request) bool { return r.granted })
	if !deadline.IsZero() {
		w.Before = clock.Add(time.Until(deadline))
	}
	k.forget()
	sent := k.call()
	version, found, err := b.swap(ctx, k, w)
	switch {
	case err != nil:
		fail(batch, k.checkRefusal(ctx, b.store, l, err))
		return nil
	case version != "":
		l.missing, l.setBack = false, false
		k.setRecord(l, version, state)
		k.confirmed, k.losing = sent, time.Time{}
		k.traffic.note(l.history.Serial)
		trip := time.Since(sent)
		k.makeWay(before, trip)
		if ttl := batch[0].ttl; ttl > 0 && trip > ttl/slowPart && len(l.Entries) > 0 && !b.relativeTimes {
			k.readAhead(ctx, b.store)
		}
		edit.Commit()
		answer(batch)
		return nil
	}
	if k.losing.IsZero() || sent.Sub(k.lastLost) > maxBackoff {
		k.losing = sent
	}
	k.lastLost = time.Now()
	switch wrote, err := k.wrote(ctx, b.store, found, sent, l, batch); {
	case err != nil:
		fail(batch, err)
		return nil
	case wrote:
		k.losing = time.Time{}
		edit.Commit()
		answer(batch)
		return nil
	case w.Grants:
		batch = k.dropStalled(batch, clock)
	}
	if k.rival.After(sent) {
		return k.backOff(batch, time.Since(sent), k.line.history.Serial-before.history.Serial)
	}
	return batch
}

// swap replaces the record that k has. If that fails, found may be the record that was in the way.
func (b *backend) swap(ctx context.Context, k *known, w Write) (version string, found Record, err error) {
	if s, ok := b.store.(SwapLoader); ok {
		return s.SwapOrLoad(ctx, k.key, k.version, w)
	}
	version, err = b.store.Swap(ctx, k.key, k.version, w)
	return version, Record{}, err
}

// confirm reports whether the record that k has loaded is the current one. A waiter that only stays
// in the backlog gets no decision, so its record may be an old one.
func (b *backend) confirm(ctx context.Context, k *known, n lane) (bool, error) {
	c, ok := b.store.(Confirmer)
	if !ok || n == staying {
		return true, nil
	}
	k.call()
	return c.Confirm(ctx, k.key, k.version)
}

// A waiter has much time, and its load keeps the acquires of the key waiting. So that load ends
// after lookTimeout, or after four times as long as the last one, and the waiter looks again.
// The store may have become slow, so the limit doubles up to maxSlowLooks times.
const (
	lookTimeout  = 2 * time.Second
	maxSlowLooks = 3
)

var errSlowLook = errors.New("the store did not answer a waiter")

// makeWay lets the next acquire wait for a few round trips, if a swap has just left the key
// free and other clients use it too. They need a load and a swap to join the queue, and we only
// a swap. So a loop that locks and unlocks would always be faster.
func (k *known) makeWay(before *line, trip time.Duration) {
	if len(k.line.Entries) == 0 && len(before.Entries) > 0 && time.Since(k.rival) < min(rivalTrips*trip, time.Second) {
		k.yield = time.Now().Add(min(yieldTrips*trip, maxPause))
	}
}

const (
	rivalTrips = 200 // for so many round trips another client is taken to be still there
	yieldTrips = 4
)

// serves reports whether batch can begin without a load. The store's clock is at most slack past clock.
func (k *known) serves(batch []*request, clock time.Time, slack time.Duration) bool {
	if !k.fresh() {
		return false
	}
	var ended time.Duration // claims up to then had ended when the store confirmed the record
	if !k.sent.After(k.confirmed) {
		ended = time.Duration(k.now.UnixNano()) + k.line.ahead
	}
	latest := max(k.line.clock, time.Duration(clock.UnixNano())+k.line.ahead) + slack
	if slices.ContainsFunc(k.line.Entries, func(e driver.Entry) bool { return e.Expires > ended && e.Expires <= latest }) {
		return false // a claim may have ended, and only the store knows
	}
	age := time.Since(k.confirmed)
	return !slices.ContainsFunc(batch, func(r *request) bool { return r.lane == looking && age >= r.recent })
}

// apply runs the requests on l, and returns the first deadline of an Acquire, if there is one.
func (l *line) apply(batch []*request, now driver.Instant) (first time.Time) {
	if batch[0].lane == asking {
		backlog.Sort(&l.Line, batch, func(r *request) string { return r.id })
	}
	for _, r := range batch {
		last := l.LastID
		r.swaps.find(l.history)
		r.answer = l.why(r.op(l, now))
		r.granted = l.LastID != last
		if d, ok := r.ctx.Deadline(); ok && r.id != "" && (first.IsZero() || d.Before(first)) {
			first = d
		}
	}
	return first
}

func answer(batch []*request) {
	for _, r := range batch {
		r.done <- r.answer
	}
}

func fail(batch []*request, err error) {
	for _, r := range batch {
		r.fail(err)
	}
}

// A stall is a time in which the store has refused to grant, and nobody else got the lock.
type stall struct {
	since   time.Time
	last    uint64    // the last token
	rival   time.Time // known.rival when the last swap failed
	repeats int       // swaps that failed although no other client had written
}

// slowCommit is how long a stall may be the write of another client that is not committed yet.
const slowCommit = 500 * time.Millisecond

// dropStalled tells those requests that the key is held whose grants have stalled for
// slowCommit, or for half of their time. Then the last holder has a transaction under way,
// see sqlstore.Held. It returns the others.
func (k *known) dropStalled(batch []*request, clock time.Time) []*request {
	return slices.DeleteFunc(batch, func(r *request) bool {
		s := &r.stall
		if s.since.IsZero() || s.last != k.line.Last {
			*s = stall{since: time.Now(), last: k.line.Last}
		} else if s.rival.Equal(k.rival) {
			s.repeats++
		}
		s.rival = k.rival
		patience := slowCommit
		if deadline, ok := r.ctx.Deadline(); ok {
			patience = min(patience, deadline.Sub(s.since)/2)
		}
		if s.repeats < 2 || time.Since(s.since) < patience || !r.granted && !errors.Is(r.answer, driver.ErrHeld) {
			return false
		}
		r.done <- &driver.HeldError{Left: -1, Last: s.last, Now: clock}
		return true
	})
}
