package record_test

import (
	"context"
	"errors"
	"slices"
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
			clients[i], _ = pawl.New(record.New(wakingStore{distant{s, 20 * ms, new(atomic.Int64)}, waker{s}}, traits), nil)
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
			if state, err := record.New(s, traits).Inspect(t.Context(), "k", driver.Query{AllowStale: true}); err == nil && state.Waiting == 0 {
				return
			}
		}
		t.Error("the queue has not emptied in 10 s")
	})
}

// The first waiter has room and never takes it, as if all its swaps failed.
func TestSharesPassAStalledWaiterOnlyAsItsKindAllows(t *testing.T) {
	granted := func(tries int) []string { return slices.Repeat([]string{"granted"}, tries) }
	held := func(tries int) []string { return slices.Repeat([]string{"held"}, tries) }

	for _, tc := range []struct {
		name             string
		weight, capacity int
		after            time.Duration
		want             []string // for a try in each half second
	}{
		{"reader", 1, driver.Unlimited, 0, granted(12)},
		{"permit", 1, 10, 0, slices.Concat(granted(1), held(3), granted(7), held(1))},
		{"weight", 2, 10, 0, slices.Concat(granted(1), held(11))},
		{"weight whose place was not renewed", 2, 10, 25 * time.Second, held(1)},
	} {
		t.Run(tc.name, func(t *testing.T) {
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

				var got []string
				for range tc.want {
					c, next := share(1), time.After(500*ms)
					ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
					ready := b.Wait(ctx, c, nil) == nil
					cancel()
					_, err := b.Acquire(t.Context(), c)
					if ready != (err == nil) {
						t.Errorf("Wait reports ready = %v, but Acquire returns %v", ready, err)
					}
					if err == nil {
						got = append(got, "granted")
					} else {
						got = append(got, "held")
					}
					if err := b.Release(t.Context(), c); err != nil {
						t.Fatal(err)
					}
					<-next
				}

				if !slices.Equal(got, tc.want) {
					t.Errorf("got %v, want %v", got, tc.want)
				}
				acquire(t, b, head)
			})
		})
	}
}
