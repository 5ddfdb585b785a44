package storetest

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Outage checks that a stream of calls leaves no withdrawals while b has no connection. It also checks
// that a waiter outlasts the outage, and that every key is free afterwards. The function begin must
// return only when b has noticed the outage.
func Outage(t *testing.T, b driver.Backend, begin, end func()) {
	prefix := testserver.Unique() + "/"
	survivor := outageClient(t, b, nil)
	wantFree(t, survivor, prefix+"before")

	begin()
	end = sync.OnceFunc(end)
	defer end()
	waited := make(chan error, 1)
	go func() {
		waited <- survivor.Mutex(prefix+"waiter").Do(t.Context(), doNothing)
	}()
	keys := failCalls(t, b, prefix)

	end()
	if err := <-waited; err != nil {
		t.Errorf("a waiter got %v, want its lock after the outage", err)
	}
	for _, key := range keys {
		wantFree(t, survivor, key)
	}
}

// failCalls makes calls of each kind on a backend without a connection, and returns their keys.
func failCalls(t *testing.T, b driver.Backend, prefix string) (keys []string) {
	var withdrawals atomic.Int64
	counted := &backendtest.Faulty{Backend: b, OnRelease: func(context.Context, driver.Claim) error {
		withdrawals.Add(1)
		return nil
	}}
	kinds := map[string]func(ctx context.Context, c *pawl.Client, key string) error{
		"try": func(ctx context.Context, c *pawl.Client, key string) error {
			_, err := c.Mutex(key).TryAcquire(ctx)
			return err
		},
		"wait": func(ctx context.Context, c *pawl.Client, key string) error {
			return c.Mutex(key).Do(ctx, doNothing)
		},
		"once": func(ctx context.Context, c *pawl.Client, key string) error {
			_, err := c.Once(key, 24*time.Hour).Do(ctx, doNothing)
			return err
		},
	}

	var calls sync.WaitGroup
	for kind, call := range kinds {
		for i := range 5 {
			key := prefix + kind + strconv.Itoa(i)
			keys = append(keys, key)
			ctx, giveUp := context.WithCancel(t.Context())
			c := outageClient(t, counted, atSecondFailure(giveUp))
			calls.Go(func() {
				if err := call(ctx, c, key); !errors.Is(err, driver.ErrRefused) {
					t.Errorf("%s: got %v, want ErrRefused", key, err)
				}
				if err := c.Close(); err != nil { // it waits for the withdrawals
					t.Errorf("%s: Close: %v", key, err)
				}
			})
		}
	}
	calls.Wait()
	if n := withdrawals.Load(); n > 0 {
		t.Errorf("got %d withdrawals for %d calls, want none", n, len(keys))
	}
	return keys
}

// atSecondFailure returns an observer that calls f when a waiter's retry has failed too.
func atSecondFailure(f func()) *pawl.Observer {
	var failures atomic.Int64
	return &pawl.Observer{Trouble: func(string, string, error) {
		if failures.Add(1) == 2 {
			f()
		}
	}}
}

func outageClient(t *testing.T, b driver.Backend, o *pawl.Observer) *pawl.Client {
	t.Helper()
	c, err := pawl.New(b, &pawl.Options{TTL: 2 * time.Minute, Observer: o})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func wantFree(t *testing.T, c *pawl.Client, key string) {
	t.Helper()
	lease, err := polltest.Value(t.Context(), polltest.Grant, c.Mutex(key).TryAcquire)
	if err != nil {
		t.Fatalf("got %v, want a free key", err)
	}
	if err := Release(t.Context(), lease); err != nil {
		t.Fatal(err)
	}
}

func doNothing(context.Context, *pawl.Lease) error { return nil }
