package goredis_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/wire"
)

// A permit takes its hold and one or two round trips, so two permits can serve 33 to 50 callers a
// second. 100 arrive, all with the same wait limit.
func TestAnOverloadedSemaphoreKeepsServing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b, _, w := countedClient(t, newMiniredis(t))
		lock := newLocks(t, b.Backend, &pawl.Options{Wait: 500 * time.Millisecond}).Semaphore("k", 2)
		w.Delay(wire.Requests, 20*time.Millisecond)
		var callers sync.WaitGroup
		var served atomic.Int64
		for i := range int64(200) {
			callers.Go(func() {
				lock.Do(t.Context(), func(context.Context, *pawl.Lease) error {
					served.Add(i / 100)
					time.Sleep(20*time.Millisecond + time.Microsecond)
					return nil
				})
			})
			time.Sleep(10*time.Millisecond + 37*time.Microsecond) // so that no two events coincide
		}
		callers.Wait()
		if served.Load() < 33 {
			t.Errorf("got %d of the last 100 callers served, want at least 33", served.Load())
		}
	})
}

// Another program sends no notification when it deletes its lock.
func TestWaitersBehindATimeoutFindThatAForeignLockIsGone(t *testing.T) {
	for _, limit := range []time.Duration{200 * time.Millisecond, time.Second} {
		bubble(t, func(t *testing.T) {
			m := newMiniredis(t)
			b, _, _ := countedClient(t, m)
			lock := newLocks(t, b.Backend, &pawl.Options{Wait: limit}).Mutex("k")
			m.Set("lock:k", "another program")
			time.AfterFunc(limit*115/100, func() { m.Del("lock:k") })
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					time.Sleep(limit * 38 / 100)
					if err := lock.Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
						t.Errorf("a later caller: got %v, want the lock", err)
					}
				})
			}
			if _, err := lock.Acquire(t.Context()); !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("the first caller: got %v, want ErrHeld", err)
			}
			callers.Wait()
		})
	}
}
