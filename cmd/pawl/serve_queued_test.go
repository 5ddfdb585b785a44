package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func queueingClaim(id string) driver.Claim {
	return driver.Claim{Key: "k", ID: id, Weight: 1, Capacity: 1, TTL: time.Hour, Queue: true}
}

func TestAPrivateServerLeavesOnlyItsFirstWaiterBehind(t *testing.T) {
	for _, test := range []struct {
		released, grantedElsewhere bool
		want                       string
	}{
		{false, false, "holder:true a:false rival:false "},
		{true, false, "a:false rival:false "},
		{true, true, "a:true rival:false "},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, store := t.Context(), memory.New(nil)
			queued := newQueuedClaims(store)
			for _, id := range []string{"holder", "a", "b", "c"} {
				_, _ = queued.Acquire(ctx, queueingClaim(id))
			}
			_, _ = store.Acquire(ctx, queueingClaim("rival"))
			if test.released {
				_ = queued.Release(ctx, queueingClaim("holder"))
			}
			if test.grantedElsewhere {
				_, _ = store.Acquire(ctx, queueingClaim("a"))
			}
			queued.leaveQueues(ctx)
			state, err := store.Inspect(ctx, "k", 10)
			got := ""
			for _, h := range state.Holders {
				got += fmt.Sprintf("%s:%t ", h.ID, h.Held)
			}
			if got != test.want || err != nil {
				t.Errorf("got %q, %v, want %+v", got, err, test)
			}
		})
	}
}

func TestAPrivateServerForgetsWaitersThatAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queued := newQueuedClaims(memory.New(nil))
		for _, id := range []string{"abandoned", "withdrawn"} {
			time.Sleep(2 * time.Hour)
			_, _ = queued.Acquire(t.Context(), queueingClaim("ahead of "+id))
			_, _ = queued.Acquire(t.Context(), queueingClaim(id))
		}
		if err := queued.Release(t.Context(), queueingClaim("withdrawn")); err != nil || len(queued.byID) != 0 {
			t.Errorf("got %v and %v, want no claims", err, queued.byID)
		}
	})
}

func TestAPrivateServerAcquiresNothingForExpiredWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, store := t.Context(), memory.New(nil)
		queued := newQueuedClaims(store)
		_, _ = store.Acquire(ctx, queueingClaim("holder"))
		_, _ = queued.Acquire(ctx, queueingClaim("a"))
		_, _ = queued.Acquire(ctx, queueingClaim("b"))
		time.Sleep(2 * time.Hour)
		queued.leaveQueues(ctx)
		if _, err := store.Acquire(ctx, queueingClaim("rival")); err != nil {
			t.Errorf("got %v, want a free key", err)
		}
	})
}
