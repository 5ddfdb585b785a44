// Package workers makes requests to a backend, and limits how long their callers wait.
package workers

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net"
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

// Ask lets a worker make a request, because a backend may answer late or never. If nobody can
// cancel the caller and the backend keeps deadlines, the caller makes it itself. That spares
// two changes of goroutines.
//
// Ask waits until timeout, and not longer than ctx allows. Then the error of the reply wraps
// [ErrNoAnswer], the request goes on without its caller, and the answer comes on later.
func Ask[T any](ctx context.Context, w *Workers, timeout time.Duration, request func(context.Context) (T, error)) (r Reply[T], later <-chan Reply[T]) {
	return AskUntil(ctx, nil, w, timeout, request)
}

// AskUntil is like [Ask], but also stops waiting for a worker when stop is closed.
func AskUntil[T any](ctx context.Context, stop <-chan struct{}, w *Workers, timeout time.Duration, request func(context.Context) (T, error)) (r Reply[T], later <-chan Reply[T]) {
	bounded, cancel := w.bound(ctx, timeout)
	deadline, _ := bounded.Deadline()
	if w.Punctual && ctx.Done() == nil {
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
	case <-stop:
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

// bound returns the context of a request. It has the values of ctx, and ends after timeout,
// or at the deadline of ctx.
func (w *Workers) bound(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= timeout {
		return context.WithDeadline(context.WithoutCancel(ctx), end)
	}
	return timed{w.after(timeout), ctx}, func() {}
}

// after returns a context that ends after timeout, or up to a 256th earlier. So calls that
// come soon after each other share a timer, which is a large part of what a request
// costs the client.
func (w *Workers) after(timeout time.Duration) context.Context {
	deadline := time.Now().Add(timeout)
	last := &w.timers[bits.Len64(uint64(timeout))]
	t := last.Load()
	if t == nil || t.deadline.After(deadline) || deadline.Sub(t.deadline) > timeout/256 {
		t = &timer{deadline: deadline}
		t.Context, t.cancel = context.WithDeadline(context.Background(), deadline)
		last.Store(t)
	}
	return t.Context
}

// A timer is a context that ends at its deadline.
type timer struct {
	context.Context
	deadline time.Time
	cancel   context.CancelFunc // never called, because nobody knows which request is the last
}

// A timed context ends with a timer, and has the values of another context.
type timed struct {
	context.Context
	values context.Context
}

// Value implements context.Context. The timer has only the values of package context itself.
func (t timed) Value(key any) any {
	if v := t.Context.Value(key); v != nil {
		return v
	}
	return t.values.Value(key)
}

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

// TimedOutEarly reports whether err is a timeout of a client library, while ctx has time left.
func TimedOutEarly(ctx context.Context, err error) bool {
	late, ok := errors.AsType[net.Error](err)
	return ok && late.Timeout() && driver.Late(ctx) == nil
}

// Sleep waits for d. If ctx ends first, it returns the cause of that.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Workers run each function on a goroutine of its own, which then waits for the next one. A
// new goroutine has to grow its stack for each request.
// The zero value keeps no goroutines.
type Workers struct {
	Punctual bool // the trait of the backend

	jobs    chan func()               // taken by whoever is resting
	timers  [65]atomic.Pointer[timer] // the last ones, by the length of their timeouts in bits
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
	for f != nil {
		f()
		f = w.next()
	}
}

// next waits for the next function. It returns nil if the worker is to end.
func (w *Workers) next() func() {
	defer w.resting.Add(-1)
	if w.resting.Add(1) > maxResting || w.jobs == nil {
		return nil
	}
	var over <-chan struct{} // never, without a bound
	if w.rest > 0 {
		over = w.after(w.rest).Done()
	}
	select {
	case f := <-w.jobs:
		return f
	case <-over:
	case <-w.stopped:
	}
	return nil
}
