package record_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

// The readers of four clients arrive faster than the store could grant them one by one.
func TestReadersRecoverAfterOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		var clients [4]*pawl.Client
		for i := range clients {
			clients[i], _ = pawl.New(record.New(swapLoader{distant{s, 20 * ms, new(atomic.Int64)}, waker{s}}, traits), nil)
			defer clients[i].Close()
		}
		var all sync.WaitGroup
		defer all.Wait()
		all.Go(func() { hold(t, clients[0].WriteLock("k"), 500*ms) })
		read := func(context.Context, *pawl.Lease) error { time.Sleep(20 * ms); return nil }
		for i := range 400 {
			time.Sleep(25 * ms)
			all.Go(func() { _ = clients[i%4].ReadLock("k").Do(t.Context(), read) })
			if i < 40 {
				continue
			}
			if state, err := record.New(s, traits).Inspect(t.Context(), "k", 0); err == nil && state.Waiting == 0 {
				return
			}
		}
		t.Error("the queue has not emptied in 10 s")
	})
}

// The first waiter has room and never takes it, as if all its swaps failed.
func TestHowLongSharesPassAWaiterThatHasRoom(t *testing.T) {
	for _, tc := range []struct {
		name             string
		weight, capacity int
		after            time.Duration
		want             string // for a try in each half second: granted, or held
	}{
		{"reader", 1, driver.Unlimited, 0, "gggggggggggg"},
		{"permit", 1, 10, 0, "ghhhgggggggh"},
		{"weight", 2, 10, 0, "ghhhhhhhhhhh"},
		{"weight whose place was not renewed", 2, 10, 25 * time.Second, "h"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := record.New(newServer(), traits)
			share := func(weight int) driver.Claim {
				c := mutex("k", time.Minute)
				c.Weight, c.Capacity = weight, tc.capacity
				return c
			}
			writer, head := acquire(t, b, mutex("k", time.Minute)), share(tc.weight)
			head.Queue = true
			if _, err := b.Acquire(t.Context(), head); !errors.Is(err, driver.ErrHeld) {
				t.Fatal(err)
			}
			time.Sleep(time.Second + tc.after)
			if err := b.Release(t.Context(), writer); err != nil {
				t.Fatal(err)
			}
			got := ""
			for range tc.want {
				c, next := share(1), time.After(500*ms)
				ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
				ready := b.Wait(ctx, c, nil) == nil
				cancel()
				_, err := b.Acquire(t.Context(), c)
				if ready != (err == nil) {
					t.Errorf("%s: Wait reports ready = %v, but Acquire returns %v", tc.name, ready, err)
				}
				got += map[bool]string{true: "g", false: "h"}[err == nil]
				if err := b.Release(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				<-next
			}
			if got != tc.want {
				t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
			}
			acquire(t, b, head)
		})
	}
}
