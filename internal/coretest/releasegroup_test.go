package coretest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// waysToReleaseMany are the calls that release all leases of a Multi.
var waysToReleaseMany = map[string]func(*pawl.Client, pawl.MultiLease) error{
	"Close":   func(c *pawl.Client, _ pawl.MultiLease) error { return c.Close() },
	"Release": func(_ *pawl.Client, m pawl.MultiLease) error { return m.Release(context.Background()) },
}

func acquireMany(t *testing.T, c *pawl.Client, n int) pawl.MultiLease {
	t.Helper()
	t.Cleanup(func() { c.Close() })
	var locks []*pawl.Lock
	for i := range n {
		locks = append(locks, c.Mutex(fmt.Sprint(i)))
	}
	leases, err := c.Multi(locks...).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return leases
}

func TestManyReleasesContinueWhileTheySucceed(t *testing.T) {
	for name, release := range waysToReleaseMany {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := new(memory.Store)
				c := newClient(t, backendtest.NewPooled(memory.New(store), 200*time.Millisecond), &pawl.Options{TTL: time.Minute})
				leases := acquireMany(t, c, 400)

				began := time.Now()
				if err := release(c, leases); err != nil || time.Since(began) != 10*time.Second {
					t.Errorf("got %.200v after %v, want success after 50 rounds of 200ms", err, time.Since(began))
				}
				for _, l := range leases {
					wantFree(t, store, l.Key())
				}
			})
		})
	}
}

func TestManyReleasesOnAStalledStoreTakeAsLongAsOne(t *testing.T) {
	for name, release := range waysToReleaseMany {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, backendtest.NewPooled(memory.New(nil), time.Hour), nil)
				leases := acquireMany(t, c, 400)

				began := time.Now()
				if err := release(c, leases); err == nil || time.Since(began) > 5*time.Second {
					t.Errorf("got %.200v after %v, want an error within 5s", err, time.Since(began))
				}
				time.Sleep(time.Minute) // until the retries have ended
			})
		})
	}
}

func TestALeaseEndsBeforeItsReleaseHasATurnAndIsNotLostMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, backendtest.NewPooled(memory.New(nil), 100*time.Millisecond), &pawl.Options{TTL: 4 * time.Second})
		leases := acquireMany(t, c, 400)

		released := make(chan error)
		go func() { released <- leases.Release(t.Context()) }()
		synctest.Wait()
		for _, l := range leases {
			if l.Valid() {
				t.Fatalf("got a valid lease on %q, want all to end before the first response", l.Key())
			}
		}
		if err := <-released; err != nil {
			t.Errorf("got %.200v, want success: the work ended in time", err)
		}
	})
}
