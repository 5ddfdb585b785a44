package record

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A lane has requests that can share a request to the store. The lanes of a key take turns.
type lane int

const (
	holding lane = iota // changes that give nobody the lock
	asking              // acquires
	staying             // acquires of hidden waiters: apart from the others they need no swap, so they lose none
	looking             // waiters, which change nothing
	lanes
)

// maxBatch limits how long one lane keeps the others waiting.
const maxBatch = 256

// An owner is stuck for a holder if one call of the store takes a quarter of its TTL. A store
// that is just so slow has hardly the time for the load and the swap of a renewal.
const (
	stuckPart = 4
	maxSpares = 3
)

// A request is a call that waits for the owner of its key.
type request struct {
	lane   lane
	id     string        // of the claim, if this is an Acquire
	recent time.Duration // a look needs no load if the record was confirmed less than that ago
	ttl    time.Duration // of the claim, if it holds: then the request flees from a stuck owner
	rests  *driver.Claim // if this is an acquire or a withdrawal: those wait while the key rests
	came   time.Time     // if this is an Acquire

	ctx  context.Context
	op   func(*line, driver.Instant) error
	done chan error

	alone   bool // the store works with ctx, so the answer comes when that ends; guarded by known.mu
	applied bool // it may be in a swap; guarded by known.mu

	// The rest is the owner's.
	answer    error // of op; it counts when the store has confirmed the record
	granted   bool  // by op
	onlyTries bool  // op takes no place in the queue
	onlyReads bool  // op neither takes nor renews a place in the queue
	backoffs  int
	loadedBy  *known // which has loaded its record since the request came
	swaps     swaps
	stall     stall
}

// submit has op applied to the line of key, maybe several times, and returns its last error.
// If ctx ends first, op may still run after submit has returned an error.
func (b *backend) submit(ctx context.Context, key string, r *request, op func(*line, driver.Instant) error) error {
	if err := driver.ValidateKey(key); err != nil {
		return err
	}
	r.ctx, r.op, r.done = ctx, op, make(chan error, 1)
	for {
		err := b.await(seat{key: key}, r)
		d, ok := errors.AsType[resting](err)
		if !ok {
			return err
		}
		if err := r.rest(time.Duration(d)); err != nil {
			return err
		}
	}
}

// await gives r to an owner, and waits for the answer.
//
// The owner's call of the store may hang on a dead connection, while a new call would get
// through. It may also just be slow, so it goes on. A holder's request then moves to a spare
// owner, which is to the first like another client: of two swaps of one record, one fails.
func (b *backend) await(at seat, r *request) error {
	ctx, k := r.ctx, b.memory.enter(at)
	defer b.memory.leave(k)
	if r.rests != nil {
		if d := k.pauseLeft(r.id); d > 0 {
			return resting(d)
		}
	}
	if r.lane == asking && k.waiters.Hides(r.id) {
		r.lane = staying
	}
	if b.tryAlone(at, k, r) {
		return <-r.done
	}
	var check <-chan time.Time
	k.mu.Lock()
	k.pending[r.lane] = append(k.pending[r.lane], r)
	if k.owned {
		signal(k.poke)
	} else {
		k.owned, k.called = true, time.Now()
		go b.own(b.memory.enter(at))
	}
	if r.ttl > 0 && at.spare < maxSpares {
		check = time.After(r.ttl/stuckPart - time.Since(k.called))
	}
	k.mu.Unlock()
	for ctx.Err() == nil {
		select {
		case err := <-r.done:
			return err
		case <-ctx.Done():
		case <-check:
			if k.flees(r) {
				return b.await(seat{at.key, at.spare + 1}, r)
			}
			check = time.After(max(r.ttl/32, time.Millisecond))
		}
	}
	k.mu.Lock()
	alone, applied := r.alone, r.applied
	k.pending[r.lane] = slices.DeleteFunc(k.pending[r.lane], func(p *request) bool { return p == r })
	k.mu.Unlock()
	signal(k.poke)
	switch {
	case alone || len(r.done) > 0:
		return <-r.done
	case applied:
		return context.Cause(ctx) // the outcome is unknown
	}
	return refused(context.Cause(ctx))
}

// tryAlone lets the caller own k for one attempt if nobody else uses it, and reports whether r
// has its answer. That spares a goroutine, and two changes of threads, for a free key.
func (b *backend) tryAlone(at seat, k *known, r *request) bool {
	b.memory.mu.Lock()
	users := k.users
	b.memory.mu.Unlock()
	now := time.Now()
	k.mu.Lock()
	if k.owned || users > 1 || k.yield.After(now) || driver.Late(r.ctx) != nil {
		k.mu.Unlock()
		return false
	}
	k.owned, k.called = true, now
	k.mu.Unlock()
	again := b.attempt(k, []*request{r})
	r.applied = r.unsure()
	if _, others := k.due([lanes]time.Time{}); others {
		go b.own(b.memory.enter(at))
	}
	return len(again) == 0
}

// call notes that the owner calls the store, and returns the time.
func (k *known) call() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.called = time.Now()
	return k.called
}

// flees takes r from k if it waits for an owner that is stuck.
func (k *known) flees(r *request) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.Index(k.pending[r.lane], r)
	if i < 0 || time.Since(k.called) < r.ttl/stuckPart {
		return false
	}
	k.pending[r.lane] = slices.Delete(k.pending[r.lane], i, i+1)
	return true
}

// own serves the requests of k until there are none. A lane whose swaps fail pauses alone.
func (b *backend) own(k *known) {
	defer b.memory.leave(k)
	var (
		failures [lanes]int
		resume   [lanes]time.Time
	)
	for {
		for n := range lanes {
			if n == asking && k.yield.After(resume[n]) {
				resume[n] = k.yield
			}
			if time.Now().Before(resume[n]) {
				continue
			}
			batch := k.take(n)
			if len(batch) == 0 {
				continue
			}
			began := time.Now()
			again := b.attempt(k, batch)
			if len(again) == 0 {
				failures[n] = 0
				runtime.Gosched() // waiters that were woken together shall ask together
				continue
			}
			holder := slices.ContainsFunc(again, func(r *request) bool { return r.rests == nil })
			k.putBack(n, again)
			if failures[n]++; failures[n] > 1 && !k.eager(holder, failures[n], began) {
				resume[n] = time.Now().Add(k.pause(failures[n], began))
				if k.rival.After(began) {
					k.forget() // after the pause a swap of this record would fail again
				}
			}
		}
		next, owned := k.due(resume)
		if !owned {
			return
		}
		if d := time.Until(next); d > 0 {
			select {
			case <-time.After(d):
			case <-k.poke:
			}
		}
	}
}

const maxPause = 32 * time.Millisecond

// eager reports whether a lane begins again at once, with the record of the client that was faster.
// A holder always does. Acquires and withdrawals do so maxEager times: if many clients race, each
// write would cost a request of all of them.
func (k *known) eager(holder bool, failures int, began time.Time) bool {
	return k.rival.After(began) && (holder || failures <= maxEager || k.starves())
}

const maxEager = 4

// pause returns how long a lane waits after a failed attempt. If other clients write, that is
// about as long as the attempt: with growing pauses a client that has lost would go on losing.
func (k *known) pause(failures int, began time.Time) time.Duration {
	limit := min(time.Millisecond<<min(failures-1, 10), maxPause)
	if k.rival.After(began) {
		limit = min(limit, 2*time.Since(began))
	}
	return rand.N(limit)
}

// due returns when the first lane with requests resumes. If there is none, k loses its owner.
func (k *known) due(resume [lanes]time.Time) (next time.Time, owned bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for n := range lanes {
		if len(k.pending[n]) > 0 && (!owned || resume[n].Before(next)) {
			next, owned = resume[n], true
		}
	}
	k.owned = owned
	return next, owned
}

func (k *known) take(n lane) []*request {
	k.mu.Lock()
	defer k.mu.Unlock()
	size := min(len(k.pending[n]), maxBatch)
	batch := dropLate(slices.Clone(k.pending[n][:size]))
	k.pending[n] = slices.Delete(k.pending[n], 0, size)
	if len(batch) == 1 {
		batch[0].alone = true
	}
	return batch
}

// commit returns the requests of batch whose callers still wait. They can't be refused any more.
func (k *known) commit(batch []*request) []*request {
	k.mu.Lock()
	defer k.mu.Unlock()
	batch = dropLate(batch)
	for _, r := range batch {
		r.applied = true
	}
	return batch
}

// putBack returns requests that have to begin again to the head of their lane.
func (k *known) putBack(n lane, batch []*request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range batch {
		r.alone, r.applied = false, r.unsure()
	}
	k.pending[n] = append(dropLate(batch), k.pending[n]...)
}

// dropLate refuses the requests whose callers have given up, and returns the others.
func dropLate(batch []*request) []*request {
	return slices.DeleteFunc(batch, func(r *request) bool {
		err := driver.Late(r.ctx)
		if err != nil {
			r.fail(err)
		}
		return err != nil
	})
}

// shared returns a context that ends when those of all requests have ended.
func shared(batch []*request) (context.Context, func()) {
	if len(batch) == 1 {
		return batch[0].ctx, func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(batch[0].ctx))
	var (
		left    atomic.Int64
		last    time.Time
		endless bool
		stops   []func() bool
	)
	left.Store(int64(len(batch)))
	for _, r := range batch {
		deadline, ok := r.ctx.Deadline()
		if endless = endless || !ok; deadline.After(last) {
			last = deadline
		}
		stops = append(stops, context.AfterFunc(r.ctx, func() {
			if left.Add(-1) == 0 {
				cancel()
			}
		}))
	}
	free := func() {
		for _, stop := range stops {
			stop()
		}
		cancel()
	}
	if endless {
		return ctx, free
	}
	bounded, stop := context.WithDeadline(ctx, last)
	return bounded, func() { stop(); free() }
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
