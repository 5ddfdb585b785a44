// Package workers makes requests to a backend, and limits how long their callers wait.
package workers

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// ErrNoAnswer means that the outcome of a request is unknown.
var ErrNoAnswer = errors.New("the store did not answer in time")

// A Reply is the store's answer to a request.
type Reply[T any] struct {
	Value    T
	Err      error
	Deadline time.Time // of the request: the store does nothing after that
}

// Ask lets a worker make a request, because a backend may answer late or never. But see
// [Workers.Needed].
//
// Ask waits until timeout, and not longer than ctx allows. Then the error of the reply wraps
// [ErrNoAnswer], the request goes on without its caller, and the answer comes on later.
func Ask[T any](ctx context.Context, w *Workers, timeout time.Duration, request func(context.Context) (T, error)) (r Reply[T], later <-chan Reply[T]) {
	deadline := time.Now().Add(timeout)
	if end, ok := ctx.Deadline(); ok && end.Before(deadline) {
		deadline = end
	}
	bounded, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	if !w.Needed(ctx) {
		defer cancel()
		v, err := request(bounded)
		return Reply[T]{v, err, deadline}, nil
	}
	answers := make(chan Reply[T], 1)
	w.Start(func() {
		v, err := request(bounded)
		answers <- Reply[T]{v, err, deadline}
		cancel()
	})
	select {
	case r = <-answers:
		return r, nil
	case <-ctx.Done():
	case <-bounded.Done():
	}
	select {
	case r = <-answers: // both were ready
		return r, nil
	default:
	}
	r.Err, r.Deadline = ErrNoAnswer, deadline
	if why := Why(ctx); why != nil {
		r.Err = fmt.Errorf("%w: %w", why, ErrNoAnswer)
	}
	return r, answers
}

// Needed reports whether a caller with the context ctx needs a worker. It does not if nobody
// can cancel it, and the backend keeps deadlines. Then it makes its requests itself: with a
// worker a lock and unlock would take 1.1 to 1.8 times as long.
func (w *Workers) Needed(ctx context.Context) bool { return !w.Punctual || ctx.Done() != nil }

// Why returns why ctx has ended, or nil if it has not: its error, which callers test for,
// and its cause if that differs.
func Why(ctx context.Context) error {
	if end, ok := ctx.Deadline(); ok && ctx.Done() != nil && time.Until(end) <= 0 {
		<-ctx.Done() // its timer is a little late
	}
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == nil || errors.Is(cause, err) || errors.Is(cause, driver.ErrClosed) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Workers run each function on a goroutine of its own, which then waits for the next one. A
// new goroutine has to grow its stack, and a lock and unlock would take an eighth longer.
// The zero value keeps no goroutines.
type Workers struct {
	Punctual bool // the trait of the backend

	jobs    chan func() // taken by whoever is resting
	resting atomic.Int32
	rest    time.Duration
	stopped <-chan struct{}
}

// maxResting is how many wait for the next function.
const maxResting = 64

// New returns workers that wait for the next function until stopped is closed. If rest is
// not 0, a worker ends after it has waited that long. So the workers don't outlive an
// owner that never stops them.
func New(stopped <-chan struct{}, rest time.Duration) *Workers {
	return &Workers{jobs: make(chan func()), rest: rest, stopped: stopped}
}

// Start runs f. Nobody waits for it to end, and workers that are stopped run it too.
func (w *Workers) Start(f func()) {
	select {
	case w.jobs <- f:
	default:
		go w.work(f)
	}
}

func (w *Workers) work(f func()) {
	var timer *time.Timer
	var over <-chan time.Time // never, without a bound
	if w.rest > 0 {
		timer = time.NewTimer(w.rest)
		defer timer.Stop()
		over = timer.C
	}
	for {
		f()
		if w.resting.Add(1) > maxResting || w.jobs == nil {
			w.resting.Add(-1)
			return
		}
		if timer != nil {
			timer.Reset(w.rest)
		}
		select {
		case f = <-w.jobs:
			w.resting.Add(-1)
		case <-over:
			w.resting.Add(-1)
			return
		case <-w.stopped:
			w.resting.Add(-1)
			return
		}
	}
}
