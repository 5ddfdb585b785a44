package record

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/record/internal/pace"
)

// Wait implements driver.Backend. It starts to watch before it loads the record, so it
// misses no change.
func (b *backend) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	k := b.memory.enter(seat{key: c.Key})
	defer b.memory.leave(k)
	if d := k.pauses.left(c.ID); d > 0 {
		return workers.Sleep(ctx, d) // then it tries again to join the queue
	}
	if c.Queue && h != nil && h.Place == 0 { // the pause may be over already
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pace.MaxBackoff)
		defer cancel()
	}
	turn, leave := k.waiters.Turn(c.ID)
	defer leave()
	if !k.waiters.AwaitShown(ctx, c) {
		return context.Cause(ctx)
	}
	var recent time.Duration
	watcher, watches := b.store.(Watcher)
	var woken <-chan struct{}
	intervals := pace.Waiter{Intervals: b.intervals}
	var stop func()
	unwatch := func() {
		if woken != nil {
			stop()
			woken = nil
		}
	}
	defer unwatch()
	far := h != nil && intervals.TooFarToWatch(h.Place, k.size.Load())
	if far {
		recent = intervals.Shortest() // the Acquire has just seen the record
	}
	for {
		if watches && woken == nil && !far {
			if woken, stop = watcher.Watch(c.Key, c.ID); woken != nil {
				recent = 0
			}
		}
		s := &look{recent: recent}
		if _, err := b.submit(ctx, &request{lane: looking, change: change{claim: c}, look: s}); err != nil || s.ready {
			return err
		}
		wasFar := far
		if far = intervals.TooFarToWatch(s.Place, k.size.Load()); wasFar && !far && watches {
			continue
		}
		if far {
			unwatch()
		}
		d := intervals.Next(s.Sight, far, woken != nil)
		recent = d / 2 // what others have seen meanwhile spares a load
		timer := time.NewTimer(d)
		select {
		case <-turn:
			timer.Stop()
			return nil
		case _, open := <-woken:
			recent = 0
			timer.Stop()
			if !open {
				unwatch()
			} else {
				time.Sleep(s.AfterCall())
			}
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return context.Cause(ctx)
		}
	}
}

// A look tells a waiter how it stands. It changes nothing, and is only a hint.
type look struct {
	recent time.Duration // it needs no load if the record was confirmed less than that ago
	ready  bool
	pace.Sight
}

var errSlowLook = errors.New("the store did not respond to a waiter's poll")

// answerLooks is backend.commit for the lane looking.
func (b *backend) answerLooks(ctx context.Context, k *known, batch []*request) (again []*request) {
	age := time.Since(k.confirmed)
	now, usable := k.estimate()
	if !usable || slices.ContainsFunc(batch, func(r *request) bool { return age >= r.look.recent }) {
		ctx, cancel := context.WithTimeoutCause(ctx, pace.LookTimeout(k.slowLooks, k.trip()), errSlowLook)
		defer cancel()
		switch err := b.load(ctx, k); {
		case err != nil && errors.Is(workers.Why(ctx), errSlowLook):
			k.slowLooks++
			return batch
		case err != nil:
			fail(batch, refused(err))
			return nil
		}
		now = storeTime{earliest: k.now}
	}
	if batch = k.begin(batch); len(batch) == 0 {
		return nil
	}
	l := k.line.clone()
	at := l.at(now.earliest)
	end, _ := l.NextExpiry() // without a claim each waiter is ready
	sight := pace.Sight{Grants: l.Last, Expiry: end - at.Clock, Trip: k.trip(), At: time.Now(), Busy: k.policy.Busy(k.trip())}
	k.waiters.Wake(&l.Line)
	for _, r := range batch {
		sight.Place, sight.Queued = l.place(r.claim.ID)
		// An Acquire writes down that the clock was set back. Until then it stands still.
		r.look.ready, r.look.Sight = l.setBack || l.Ready(r.claim, at), sight
		r.done <- nil
	}
	return nil
}
