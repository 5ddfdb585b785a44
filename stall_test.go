package pawl_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// servedAfterAStall lets callers arrive at half of the store's capacity, and freezes the store for
// 8 s. It returns the percentage served in the 5 s that begin skip after the freeze.
func servedAfterAStall(t *testing.T, attempts, withdrawals int, skip time.Duration) (percent int) {
	const cost, interval, freeze, window = 2500 * time.Microsecond, 10 * time.Millisecond, 8 * time.Second, 5 * time.Second
	synctest.Test(t, func(t *testing.T) {
		b := backendtest.NewSerial(memory.New(nil), cost)
		b.Attempts, b.Withdrawals = attempts, withdrawals
		c := newClient(t, b, &pawl.Options{TTL: pawl.DefaultTTL})
		var all sync.WaitGroup
		var served atomic.Int64
		b.Occupy(freeze)
		for at := time.Duration(0); at < freeze+skip+window; at += interval {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if lease, err := c.Mutex(fmt.Sprint(at)).Acquire(ctx); err == nil {
					if at >= freeze+skip {
						served.Add(1)
					}
					_ = lease.Release(ctx)
				}
			})
			time.Sleep(interval)
		}
		all.Wait()
		time.Sleep(time.Minute)
		c.Close()
		percent = int(100 * served.Load() / int64(window/interval))
	})
	return percent
}

func TestAClientRecoversFromAStall(t *testing.T) {
	if got := servedAfterAStall(t, 16, 2, 0); got < 90 {
		t.Errorf("with both limits, %d %% were served, want 90 %%", got)
	}
	if got := servedAfterAStall(t, 0, 2, 3*time.Second); got < 90 {
		t.Errorf("with only the limit on withdrawals, %d %% were served, want 90 %%", got)
	}
	if got := servedAfterAStall(t, 0, 0, 3*time.Second); got > 10 {
		t.Errorf("without limits, %d %% were served: the simulated stall is too mild to show anything", got)
	}
}

// withdrawingClient returns a client that has 20 grants to withdraw whose responses were lost. It
// withdraws two at a time, and each takes a second.
func withdrawingClient(t *testing.T) (c *pawl.Client, held func() int) {
	b := backendtest.NewSerial(memory.New(nil), 0)
	b.Withdrawals = 2
	b.Before = backendtest.Sleep(time.Second, backendtest.Release)
	b.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		if g, err := b.Backend.Acquire(ctx, c); c.Key == "answered" {
			return g, err
		}
		return driver.Grant{}, context.DeadlineExceeded
	}
	c = newClient(t, b, &pawl.Options{TTL: time.Hour})
	t.Cleanup(func() { c.Close(); time.Sleep(time.Minute) })
	wantErrors(t, inBurst(20, func(key string) error {
		_, err := c.Mutex(key).TryAcquire(t.Context())
		return err
	})(), 20, context.DeadlineExceeded)
	return c, func() (n int) {
		for range b.List(t.Context(), "burst/") {
			n++
		}
		return n
	}
}

func TestWithdrawalsTakeTurnsUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, held := withdrawingClient(t)
		if time.Sleep(2500 * time.Millisecond); held() != 16 {
			t.Errorf("after two turns, %d keys are held, want 16", held())
		}
		if err := c.Close(); err != nil || held() != 0 {
			t.Errorf("Close: got %v and %d held keys, want that it withdraws all", err, held())
		}
	})
}

func TestACancelledWaiterLeavesTheQueueWithoutATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := withdrawingClient(t)
		if _, err := c.ReadLock("answered").TryAcquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, err := c.With(pawl.Options{Wait: time.Second}).WriteLock("answered").Acquire(t.Context())
		for _, want := range []int{1, 0} {
			if s, _ := c.Inspect(t.Context(), "answered"); s.Waiting != want {
				t.Errorf("got %d waiters after %v, want %d", s.Waiting, err, want)
			}
			time.Sleep(1100 * time.Millisecond)
		}
	})
}
