package coretest_test

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// pausedFor returns a backend on store that grants nothing for d from now.
func pausedFor(store *memory.Store, d time.Duration) *backendtest.Faulty {
	end := time.Now().Add(d)
	return &backendtest.Faulty{Backend: memory.New(store), Before: func(context.Context, backendtest.Op) error {
		if left := time.Until(end); left > 0 {
			return backendtest.Pause(left)
		}
		return nil
	}}
}

// timeUntilFree returns for how long store keeps the key k.
func timeUntilFree(t *testing.T, store *memory.Store) time.Duration {
	t.Helper()
	state, err := memory.New(store).Inspect(t.Context(), "k", driver.Query{Limit: 1})
	if err != nil || len(state.Holders) != 1 {
		t.Fatalf("got %+v and %v, want one holder", state, err)
	}
	return state.Holders[0].Left
}

func TestAWaitForTheStoreCountsTowardsThePeriod(t *testing.T) {
	const s = time.Second
	nothing := func(context.Context, *pawl.Lease) error { return nil }
	do := func(ctx context.Context, c *pawl.Client) error {
		_, err := c.Once("k", time.Minute).Do(ctx, nothing)
		return err
	}
	wait := func(ctx context.Context, c *pawl.Client) error {
		return c.Once("k", time.Minute).Lock().Do(ctx, nothing)
	}
	try := func(ctx context.Context, c *pawl.Client) error {
		lease, err := c.Once("k", time.Minute).Lock().TryAcquire(ctx)
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}
	multi := func(ctx context.Context, c *pawl.Client) error {
		return c.Multi(c.Mutex("a"), c.Once("k", time.Minute).Lock()).Do(ctx, func(context.Context, pawl.MultiLease) error { return nil })
	}
	resume := func(ctx context.Context, c *pawl.Client) error {
		lease, err := c.Once("k", time.Minute).Lock().Acquire(ctx)
		if err != nil {
			return err
		}
		handle, err := lease.Detach(ctx)
		if err != nil {
			return err
		}
		if lease, err = c.Resume(ctx, handle); err != nil {
			return err
		}
		return lease.Release(ctx)
	}

	for _, test := range []struct {
		name        string
		run         func(context.Context, *pawl.Client) error
		options     pawl.Options
		pause, want time.Duration // want is from the call to the end of the period
	}{
		{"Do", do, pawl.Options{}, 20 * s, 55 * s},
		{"TryAcquire", try, pawl.Options{}, 20 * s, 55 * s},
		{"Acquire", wait, pawl.Options{}, 20 * s, 55 * s},
		{"beyond the wait limit", wait, pawl.Options{Wait: s}, 20 * s, 55 * s},
		{"another lock of a Multi meets the pause", multi, pawl.Options{}, 20 * s, 55 * s},
		{"resumed", resume, pawl.Options{}, 20 * s, 55 * s},
		{"a sixth remains", do, pawl.Options{}, 60 * s, 69 * s},
		{"MinHold counts from the grant", do, pawl.Options{MinHold: 50 * s}, 20 * s, 70 * s},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, began := new(memory.Store), time.Now()
				c := newClient(t, pausedFor(store, test.pause), &test.options)
				defer c.Close()
				if err := test.run(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				if got := (time.Since(began) + timeUntilFree(t, store)).Truncate(s); got != test.want {
					t.Errorf("the key is free %v after the call, want %v", got, test.want)
				}
			})
		})
	}
}

func TestAWaitForAHolderDoesNotCountTowardsThePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		for range 2 {
			c := newClient(t, memory.New(store), nil)
			defer c.Close()
			if err := c.Once("k", time.Minute).Lock().Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
				t.Fatal(err)
			}
			if got := timeUntilFree(t, store); got != 55*time.Second {
				t.Errorf("got %v, want the whole period", got)
			}
		}
	})
}

// The first renewal cuts the claim down to the rest of the period, and the client never learns that.
func TestALateRunLosesItsLeaseBeforeItsShortenedPeriodEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		b := pausedFor(store, time.Minute)
		renewed := false
		b.OnRenew = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			if !renewed {
				renewed = true
				_, _ = b.Backend.Renew(ctx, c)
			}
			return driver.Grant{}, io.EOF
		}
		c := newClient(t, b, nil)
		defer c.Close()

		_, err := c.Once("k", 2*time.Minute).Do(t.Context(), func(ctx context.Context, _ *pawl.Lease) error {
			<-ctx.Done()
			timeUntilFree(t, store) // the store must still have the claim
			return nil
		})
		if !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want a lost lease", err)
		}
	})
}

func TestThePeriodCountsFromTheTickThatARunNames(t *testing.T) {
	const s = time.Second
	for _, test := range []struct {
		name                     string
		every, late, pause, want time.Duration // want is from the call to the end of the period
	}{
		{"punctual", 60 * s, 0, 0, 55 * s},
		{"late", 60 * s, 28 * s, 0, 27 * s},
		{"late, and then the store pauses", 60 * s, 10 * s, 20 * s, 45 * s},
		{"a short interval", 3 * s, s, 0, 1750 * time.Millisecond},
		{"a tick in the future", 60 * s, -20 * s, 0, 55 * s},
		{"a tick in the future, and a pause", 60 * s, -20 * s, 10 * s, 55 * s},
		{"a tick of yesterday", 72 * s, 24 * time.Hour, 0, 11 * s},
	} {
		for name, run := range map[string]func(context.Context, *pawl.Client, *pawl.Once) error{
			"Do": func(ctx context.Context, _ *pawl.Client, once *pawl.Once) error {
				_, err := once.Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
				return err
			},
			"Multi": func(ctx context.Context, c *pawl.Client, once *pawl.Once) error {
				return c.Multi(c.Mutex("a"), once.Lock()).Do(ctx, func(context.Context, pawl.MultiLease) error { return nil })
			},
		} {
			t.Run(test.name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					store, began := new(memory.Store), time.Now()
					c := newClient(t, pausedFor(store, test.pause), nil)
					defer c.Close()
					if err := run(t.Context(), c, c.Once("k", test.every).Due(began.Add(-test.late))); err != nil {
						t.Fatal(err)
					}
					if got := (time.Since(began) + timeUntilFree(t, store)).Round(10 * time.Millisecond); got != test.want {
						t.Errorf("the key is free %v after the call, want %v", got, test.want)
					}
				})
			})
		}
	}
}

func TestEachTickRunsOnceHoweverLateTheMachinesAre(t *testing.T) {
	for _, test := range []struct{ every, latest time.Duration }{
		{2 * time.Second, 900 * time.Millisecond},
		{10 * time.Second, 4 * time.Second},
		{time.Minute, 45 * time.Second},
		{5 * time.Minute, 3 * time.Minute},
	} {
		t.Run(test.every.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, memory.New(nil), nil)
				defer c.Close()
				job, dice, first := c.Once("k", test.every), rand.New(rand.NewPCG(1, 2)), time.Now()
				for i := range 100 {
					tick := first.Add(time.Duration(i) * test.every)
					delays := []int64{dice.Int64N(int64(test.latest)), dice.Int64N(int64(test.latest))}
					slices.Sort(delays)
					for machine, delay := range delays {
						time.Sleep(time.Until(tick.Add(time.Duration(delay))))
						ran, err := job.Due(tick).Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil })
						if want := machine == 0; ran != want || err != nil {
							t.Fatalf("tick %d, machine %d: got %t and %v, want %t", i, machine, ran, err, want)
						}
					}
				}
			})
		})
	}
}
