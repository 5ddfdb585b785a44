package record_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

// A slow store delays each request. Its Load reads the clock before the delay, and the record after
// it.
type slow struct {
	*counter
	takes time.Duration
}

func (s slow) Load(ctx context.Context, key string) (record.Record, error) {
	now := time.Now()
	time.Sleep(s.takes)
	r, err := s.counter.Load(ctx, key)
	r.Now = now
	return r, err
}

func (s slow) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	time.Sleep(time.Millisecond)
	return s.counter.Swap(ctx, key, old, w)
}

func TestACrowdSharesItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slow{&counter{server: newServer()}, time.Millisecond}
		const n = 300
		storetest.Crowd(t, n, record.New(s, traits))
		// Without batching, each waiter would need three swaps and a load.
		if s.loads+s.swaps > 2*n {
			t.Errorf("got %d loads and %d swaps for %d waiters", s.loads, s.swaps, n)
		}
	})
}

func TestASlowReadIsNoClockThatWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		a, b := record.New(s, traits), record.New(slow{&counter{server: s}, 2200 * time.Millisecond}, traits)
		time.AfterFunc(2100*time.Millisecond, func() { acquire(t, a, mutex("k", 2*time.Second)) })
		for _, other := range []driver.Backend{b, record.New(s, traits)} {
			if _, err := other.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("got %v, want ErrHeld", err)
			}
		}
	})
}

func TestGrantsThatAreHeldBackDelayNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slow{&counter{server: newServer()}, time.Millisecond}
		b := record.New(s, traits)
		reader := func() driver.Claim {
			c := mutex("k", time.Minute)
			c.Capacity = driver.Unlimited
			return c
		}
		held := acquire(t, b, reader())
		s.busy = true
		var all sync.WaitGroup
		for range 50 {
			all.Go(func() {
				if _, err := b.Acquire(t.Context(), reader()); !errors.Is(err, driver.ErrHeld) {
					t.Errorf("got %v, want ErrHeld", err)
				}
			})
		}
		time.Sleep(20 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if _, err := b.Renew(ctx, held); err != nil {
			t.Error(err)
		}
		all.Wait()
	})
}

// A committing store fails all swaps before the time until, as if another client's write were still
// being committed.
type committing struct {
	*server
	until time.Time
}

func (c committing) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	if time.Now().Before(c.until) {
		return "", record.Record{}, nil
	}
	return c.server.Swap(ctx, key, old, w)
}

func TestASlowCommitIsNoHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acquire(t, record.New(committing{newServer(), time.Now().Add(200 * time.Millisecond)}, traits), mutex("k", time.Minute))
	})
}

func TestACallersTimeoutDoesNotFailASharedSwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := record.New(slow{&counter{server: newServer()}, time.Second}, traits)
		var all sync.WaitGroup
		all.Go(func() { _ = b.Release(t.Context(), mutex("k", time.Minute)) }) // keeps the key busy, so that the next two calls share a swap
		synctest.Wait()
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Millisecond/2)
			defer cancel()
			if _, err := b.Acquire(ctx, mutex("k", time.Minute)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want the deadline", err)
			}
		})
		synctest.Wait()
		acquire(t, b, mutex("k", time.Minute))
		all.Wait()
	})
}

func TestALongQueueKeepsItsOrderInASmallRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		storetest.LongQueue(t, record.New(s, traits), record.New(s, traits))
	})
}

// An outrun store fails every swap while always is set, as if other clients had written first.
type outrun struct {
	slow
	always bool
}

func (o *outrun) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	if o.always {
		old = "replaced"
	}
	return o.slow.Swap(ctx, key, old, w)
}

func TestAHiddenWaiterKeepsItsPlaceWithoutASwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &outrun{slow: slow{&counter{server: newServer()}, time.Millisecond}}
		b := record.New(s, traits)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		claims := make([]driver.Claim, 120)
		for i := range claims {
			claims[i] = mutex("k", time.Hour)
			claims[i].Queue = true
			_, _ = b.Acquire(ctx, claims[i])
		}
		s.always = true
		go b.Acquire(ctx, claims[1]) // its place is in the record
		synctest.Wait()
		_, err := b.Acquire(ctx, claims[119])
		if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Place != 119 {
			t.Errorf("got %v, want the place 119", err)
		}
		cancel()
		time.Sleep(time.Second)
	})
}
