package coretest_test

import (
	"context"
	"errors"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/lendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A claim is handed over after the handler that acquired it has returned.
func TestBorrowedKeysAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		c := newClient(t, memory.New(store), nil)
		defer c.Close()
		var handlers sync.WaitGroup
		for range 5 {
			handlers.Go(func() {
				lendtest.Handle(func(lend func(string) string) {
					err := c.Mutex(lend("key")).Do(after(t, time.Minute), func(context.Context, *pawl.Lease) error {
						time.Sleep(time.Millisecond) // after a long hold there is no hand-over
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
			})
		}
		handlers.Wait()
		wantFree(t, store, "key")
	})
}

func TestBorrowedStringsStayInEachKindOfLock(t *testing.T) {
	type acquirer = func(context.Context) (*pawl.Lease, error)
	for kind, lock := range map[string]func(*pawl.Client, string) acquirer{
		"Mutex":     func(c *pawl.Client, key string) acquirer { return c.Mutex(key).Acquire },
		"Semaphore": func(c *pawl.Client, key string) acquirer { return c.Semaphore(key, 2).Acquire },
		"ReadLock":  func(c *pawl.Client, key string) acquirer { return c.ReadLock(key).Acquire },
		"WriteLock": func(c *pawl.Client, key string) acquirer { return c.WriteLock(key).Acquire },
		"Weighted":  func(c *pawl.Client, key string) acquirer { return c.Weighted(key, 2, 3).Acquire },
		"Once":      func(c *pawl.Client, key string) acquirer { return c.Once(key, time.Hour).Lock().Acquire },
		"Election":  func(c *pawl.Client, key string) acquirer { return c.Election(key).Campaign },
	} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, memory.New(nil), nil)
				defer c.Close()
				lendtest.Handle(func(lend func(string) string) {
					if _, err := lock(c.With(pawl.Options{Label: lend("label")}), lend("key"))(t.Context()); err != nil {
						t.Fatal(err)
					}
				})
				time.Sleep(time.Minute)
				s, err := c.Inspect(t.Context(), "key")
				if err != nil || len(s.Holders) != 1 || s.Holders[0].Key != "key" || s.Holders[0].Label != "label" {
					t.Errorf("got %+v and %v, want a holder with its key and its label", s.Holders, err)
				}
			})
		})
	}
}

// The caller gives up, and its request reaches the store later.
func TestBorrowedStringsStayInALateNotice(t *testing.T) {
	for _, force := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newClient(t, lateRevoker{memory.New(nil)}, nil)
			defer c.Close()
			lease := acquire(t, c.Mutex("key"))
			lendtest.Handle(func(lend func(string) string) {
				if ctx := after(t, time.Second); force {
					c.ForceRelease(ctx, lend("key"), lend(lease.ID()), lend("why"))
				} else {
					c.AskRelease(ctx, lend("key"), lend("why"))
				}
			})
			time.Sleep(time.Minute)
			if s, err := c.Inspect(t.Context(), "key"); err != nil || len(s.Notices) != 1 || s.Notices[0].Why != "why" {
				t.Errorf("force %t: got %+v and %v, want a notice with its reason", force, s.Notices, err)
			}
		})
	}
}

// A lateRevoker carries out a Revoke after its caller has gone.
type lateRevoker struct{ driver.Backend }

func (b lateRevoker) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	time.AfterFunc(2*time.Second, func() { b.Backend.Revoke(context.WithoutCancel(ctx), key, id, n) })
	<-ctx.Done()
	return ctx.Err()
}

func TestBorrowedStringsStayInResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		b.Fail(errDown, backendtest.Inspect)
		c := newClient(t, b, nil)
		defer c.Close()
		handle, err := acquire(t, c.Mutex("key")).Detach(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var (
			resumed *pawl.Lease
			failed  *pawl.Error
			list    iter.Seq2[pawl.Holder, error]
			parsed  pawl.Token
			ctx     context.Context
		)
		lendtest.Handle(func(lend func(string) string) {
			if resumed, err = c.Resume(t.Context(), lend(handle)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Inspect(t.Context(), lend("key")); !errors.As(err, &failed) {
				t.Fatalf("got %v, want an Error", err)
			}
			list = c.List(t.Context(), lend("key"))
			parsed, _ = pawl.ParseToken(lend("key:x:7"))
			ctx = pawl.ContextWithToken(t.Context(), pawl.Token{Key: lend("key")})
		})
		var listed pawl.Holder
		for h := range list {
			listed = h
		}
		carried, _ := pawl.TokenFromContext(ctx)
		for call, got := range map[string]string{
			"Resume": resumed.Key(), "Inspect": failed.Key, "List": listed.Key, "ParseToken": parsed.Key, "ContextWithToken": carried.Key,
		} {
			if got != "key" {
				t.Errorf("%s: got %q, want key", call, got)
			}
		}
	})
}

// Gin uses one *gin.Context for many requests, and an attempt can outlast its handler. So the manual
// tells you to pass the context of the request.
func TestALateAttemptHasTheValuesOfItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type user struct{}
		seen := make(chan any, 1)
		b := &backendtest.Faulty{Backend: memory.New(nil), OnAcquire: func(ctx context.Context, _ driver.Claim) (driver.Grant, error) {
			time.Sleep(2 * time.Second)
			seen <- ctx.Value(user{})
			return driver.Grant{}, driver.ErrRefused
		}}
		c := newClient(t, b, nil)
		defer c.Close()
		request, end := context.WithCancel(context.WithValue(t.Context(), user{}, "eva"))
		pooled := &struct{ context.Context }{request}
		time.AfterFunc(time.Second, end)
		if _, err := c.Mutex("key").Acquire(pooled.Context); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want Canceled", err)
		}
		pooled.Context = context.WithValue(t.Context(), user{}, "next")
		if got := <-seen; got != "eva" {
			t.Errorf("got the user %v, want eva", got)
		}
	})
}
