package coretest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// slowRenewals returns a store that answers each renewal after a delay.
func slowRenewals(delay time.Duration) driver.Backend {
	return &backendtest.Faulty{Backend: memory.New(nil), After: func(ctx context.Context, op backendtest.Op) error {
		if op != backendtest.Renew {
			return nil
		}
		select {
		case <-time.After(delay):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}}
}

func TestSlowAnswersKeepALease(t *testing.T) {
	for _, delay := range []time.Duration{400 * time.Millisecond, 600 * time.Millisecond, 700 * time.Millisecond, 800 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var warnings atomic.Int32
			c, err := pawl.New(slowRenewals(delay), &pawl.Options{
				TTL: 3 * time.Second, Observer: &pawl.Observer{RenewFailed: func(*pawl.Lease, error, time.Duration) { warnings.Add(1) }},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			lease, err := c.Mutex("k").Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
			warnings.Store(0)
			time.Sleep(time.Minute)
			if n := warnings.Load(); n > 0 {
				t.Errorf("answers take %v: got %d failed renewals, want none once that is usual", delay, n)
			}
			if err := lease.Check(0); err != nil {
				t.Errorf("answers take %v: %v", delay, err)
			}
			state, err := c.Inspect(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			if got, most := lease.Margin(), state.Holders[0].Left-time.Until(lease.Deadline()); got <= delay || got > most {
				t.Errorf("answers take %v: got a margin of %v, want more than that, and at most the %v of the store", delay, got, most)
			}
		})
	}
}
