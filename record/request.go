package record

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/record/internal/pace"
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

// A request is a call that waits for the owner of its key.
type request struct {
	change
	look *look // in place of an op, in the lane looking
	lane lane
	came time.Time
	ctx  context.Context
	done chan error

	alone   bool // the store works with ctx, so the answer comes when that ends; guarded by inbox.mu
	applied bool // it may be in a swap; guarded by inbox.mu

	attempts // the owner's
}

// attempts are what has happened to a request so far.
type attempts struct {
	result   result // of the last one; it counts when the store has confirmed the record
	loadedBy *known // which has loaded its record since the request came
	swaps    swaps
	stall    stall
	backoffs int
}

func (r *request) kind() pace.Kind {
	switch {
	case r.lane == asking:
		return pace.Acquire
	case r.lane == staying:
		return pace.Staying
	case r.op == releaseOp && r.claim.Grant.Token == 0:
		return pace.Withdrawal
	}
	return pace.OfHolder
}

// holderTTL returns the TTL of the claim if a holder has sent r, and else 0. Only such a request
// flees from a stuck owner, because a waiter may be in the backlog of the first owner.
func (r *request) holderTTL() time.Duration {
	if r.lane != holding || r.kind() != pace.OfHolder {
		return 0
	}
	return r.claim.TTL
}

// A resting is the answer to a request that shall come again after so long.
type resting time.Duration

func (resting) Error() string { return "writes to the key are paused" }

// rest waits for d, and returns the answer to r if its caller leaves before.
func (r *request) rest(d time.Duration) error {
	err := workers.Sleep(r.ctx, d)
	if err == nil || r.unsure() { // then the outcome is unknown
		return err
	}
	return refused(err)
}

func fail(batch []*request, err error) {
	for _, r := range batch {
		r.fail(err)
	}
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
