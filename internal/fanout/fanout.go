// Package fanout sends the requests for many keys concurrently, so that they don't cost one round trip
// each, and limits how many are in flight.
package fanout

import (
	"iter"
	"sync"
	"time"
)

// Each calls f for each of items, with at most limit calls running at a time. It starts the calls in
// order, and returns when all have returned. limit must be positive.
func Each[T any](limit int, items []T, f func(i int, item T)) {
	var calls sync.WaitGroup
	slots := make(chan struct{}, limit)
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			f(i, item)
		})
	}
	calls.Wait()
}

// stragglerTime is the least time for which [Most] waits for the last calls.
const stragglerTime = 50 * time.Millisecond

// Most calls f for each of items concurrently. Once all calls but spare have returned, it waits for the
// others for as long again, and at least 50 ms. Those that take longer go on in the background.
func Most[T any](spare int, items []T, f func(T)) {
	began := time.Now()
	done := make(chan struct{}, len(items))
	for _, item := range items {
		go func() {
			f(item)
			done <- struct{}{}
		}()
	}

	open := len(items)
	for ; open > spare; open-- {
		<-done
	}
	patience := time.NewTimer(max(stragglerTime, time.Since(began)))
	defer patience.Stop()
	for ; open > 0; open-- {
		select {
		case <-done:
		case <-patience.C:
			return
		}
	}
}

// Map yields the result of f for each of items, in their order, with at most limit calls running at a
// time. An error from items is yielded in its place. limit must be positive.
//
// Map reads items on another goroutine, and at most limit of them ahead of its caller. If the caller stops
// early, Map does not wait for items or f, so the caller should cancel their context.
func Map[In, Out any](limit int, items iter.Seq2[In, error], f func(In) (Out, error)) iter.Seq2[Out, error] {
	return func(yield func(Out, error) bool) {
		stopped := make(chan struct{})
		defer close(stopped)

		calls := make(chan *call[Out], limit-1) // the loop below waits for one more
		go func() {
			defer close(calls)
			for item, err := range items {
				c := &call[Out]{err: err, done: make(chan struct{})}
				select {
				case calls <- c:
				case <-stopped:
					return
				}
				go func() {
					defer close(c.done)
					if c.err == nil {
						c.result, c.err = f(item)
					}
				}()
			}
		}()

		for c := range calls {
			<-c.done
			if !yield(c.result, c.err) {
				return
			}
		}
	}
}

// A call is one call of Map's function. Its other fields are valid once done is closed.
type call[T any] struct {
	result T
	err    error
	done   chan struct{}
}

// Values returns items as an argument for [Map].
func Values[T any](items iter.Seq[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}
