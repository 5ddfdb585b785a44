package coretest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/logtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A storeFault returns the error of an acquire of key, at a time since the test began.
type storeFault func(ctx context.Context, key string, at time.Duration) error

func downBetween(from, until time.Duration) storeFault {
	return func(_ context.Context, _ string, at time.Duration) error {
		if from <= at && at < until {
			return io.EOF
		}
		return nil
	}
}

func (fault storeFault) backend() driver.Backend {
	began, store := time.Now(), memory.New(nil)
	return &backendtest.Faulty{Backend: store, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		if err := fault(ctx, c.Key, time.Since(began)); err != nil {
			return driver.Grant{}, err
		}
		return store.Acquire(ctx, c)
	}}
}

// tryEachSecond tries key until ctx is done. Each try has the timeout of a request handler.
func tryEachSecond(ctx context.Context, c *pawl.Client, key string) {
	for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
		request, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if lease, err := c.Mutex(key).TryAcquire(request); err == nil {
			_ = lease.Release(ctx)
		}
		cancel()
	}
}

func TestAnOutageIsReportedOnceItHasLasted(t *testing.T) {
	const s = time.Second
	nothing := func(context.Context, *pawl.Lease) error { return nil }
	tries := func(ctx context.Context, c *pawl.Client) { tryEachSecond(ctx, c, "k") }
	waits := func(ctx context.Context, c *pawl.Client) {
		_ = c.With(pawl.Options{TTL: 30 * s}).Mutex("k").Do(ctx, nothing)
	}
	campaigns := func(ctx context.Context, c *pawl.Client) {
		_ = c.With(pawl.Options{TTL: 2 * s}).Election("k").Run(ctx, nothing)
	}
	shardIsDown := func(ctx context.Context, key string, at time.Duration) error {
		if key != "k" {
			return nil
		}
		return downBetween(0, 20*s)(ctx, key, at)
	}
	besideAnotherShard := func(caller func(context.Context, *pawl.Client)) func(context.Context, *pawl.Client) {
		return func(ctx context.Context, c *pawl.Client) {
			go caller(ctx, c)
			tryEachSecond(ctx, c, "other")
		}
	}

	for _, test := range []struct {
		name   string
		fault  storeFault
		caller func(context.Context, *pawl.Client)
		want   string // each report, with its time rounded down to 5 s
	}{
		{"a short outage", downBetween(s, 5*s), tries, ""},
		{"a long outage", downBetween(s, 80*s), tries, "5s down, 1m5s down, 1m20s up"},
		{"a store that flaps", func(ctx context.Context, key string, at time.Duration) error {
			return downBetween(s, 4*s)(ctx, key, at%(4*s))
		}, tries, ""},
		{"two outages in a minute", func(ctx context.Context, key string, at time.Duration) error {
			return errors.Join(downBetween(s, 10*s)(ctx, key, at), downBetween(20*s, 30*s)(ctx, key, at))
		}, tries, "5s down, 10s up"},
		{"a store that hangs", func(ctx context.Context, _ string, at time.Duration) error {
			if s <= at && at < 20*s {
				<-ctx.Done()
			}
			return ctx.Err()
		}, tries, "5s down, 20s up"},
		{"a long pause fails a try", func(_ context.Context, _ string, at time.Duration) error {
			if at < 30*s {
				return &driver.Pause{Left: 30*s - at, AtLeast: 30*s - at, Reason: driver.PauseLost}
			}
			return nil
		}, tries, "0s down, 30s up"},
		{"a pause that ends early", func(_ context.Context, _ string, at time.Duration) error {
			if at < 2*s {
				return &driver.Pause{Left: 30*s - at, Reason: driver.PauseGrace}
			}
			return nil
		}, waits, ""},
		{"a wrong address, and tries", downBetween(0, time.Hour), tries, ""},
		{"a wrong address, and a waiter", downBetween(0, time.Hour), waits, ""},
		{"a wrong address, and an election", downBetween(0, time.Hour), campaigns, "5s down, 1m5s down"},
		{"a waiter's shard is down", shardIsDown, besideAnotherShard(waits), "5s down, 20s up"},
		{"a waiter gives up on its shard", shardIsDown, besideAnotherShard(func(ctx context.Context, c *pawl.Client) {
			_ = c.With(pawl.Options{Wait: 12 * s}).Mutex("k").Do(ctx, nothing)
		}), "5s down, 1m10s up"},
		{"an election's shard is down", shardIsDown, besideAnotherShard(campaigns), "5s down, 20s up"},
		{"two failures, far apart", downBetween(s, time.Hour), func(ctx context.Context, c *pawl.Client) {
			for _, pause := range []time.Duration{s, 70 * s, 0} {
				_, _ = c.Mutex("k").TryAcquire(ctx)
				time.Sleep(pause)
			}
		}, ""},
		{"callers that cancel", func(ctx context.Context, _ string, at time.Duration) error {
			time.Sleep(min(at, s))
			return nil
		}, func(ctx context.Context, c *pawl.Client) {
			for range 20 {
				request, cancel := context.WithCancel(ctx)
				time.AfterFunc(s/2, cancel)
				waits(request, c)
				time.Sleep(s)
			}
		}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var got []string
				began := time.Now()
				c := newClient(t, test.fault.backend(), &pawl.Options{Observer: &pawl.Observer{Outage: func(_ string, err error) {
					mu.Lock()
					defer mu.Unlock()
					got = append(got, fmt.Sprint(time.Since(began).Truncate(5*s), map[bool]string{true: " up", false: " down"}[err == nil]))
				}}})
				ctx, cancel := context.WithTimeout(t.Context(), 100*s)
				defer cancel()
				test.caller(ctx, c)
				_ = c.Close()
				time.Sleep(time.Minute) // a withdrawal is retried for as long as its claim could last

				mu.Lock()
				defer mu.Unlock()
				if got := strings.Join(got, ", "); got != test.want {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

func TestAnOutageIsLoggedUnlessTheObserverTakesIt(t *testing.T) {
	for _, test := range []struct {
		name     string
		observer *pawl.Observer
		want     []string
	}{
		{"no observer", nil, []string{"memory grants no locks", "memory grants locks again"}},
		{"another callback", &pawl.Observer{Trouble: func(string, string, error) {}}, []string{"memory grants no locks", "memory grants locks again"}},
		{"Outage", &pawl.Observer{Outage: func(string, error) {}}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			log := logtest.Capture(t)
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute) // for the withdrawals
				c := newClient(t, downBetween(0, 20*time.Second).backend(), &pawl.Options{Observer: test.observer})
				defer c.Close()
				if err := c.Election("k").Run(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
					t.Fatal(err)
				}
			})
			if got := log.Warnings(); !slices.EqualFunc(got, test.want, strings.HasPrefix) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
