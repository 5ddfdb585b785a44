package coretest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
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

// releaseEach releases the leases concurrently, each in its own call, and returns how many calls failed.
func releaseEach(leases pawl.MultiLease) (failed int) {
	errs := make([]error, len(leases))
	var calls sync.WaitGroup
	for i, l := range leases {
		calls.Go(func() { errs[i] = l.Release(context.Background()) })
	}
	calls.Wait()

	for _, err := range errs {
		if err != nil {
			failed++
		}
	}
	return failed
}

// The store needs 6 s for all releases, which is longer than the timeout of one.
func TestABurstOfReleasesFailsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, backendtest.NewPooled(memory.New(nil), 12*time.Millisecond), &pawl.Options{TTL: time.Minute})
		if failed := releaseEach(acquireMany(t, c, 4000)); failed > 0 {
			t.Errorf("got %d failed releases, want none", failed)
		}
		time.Sleep(time.Minute) // until any retries have ended
	})
}

func TestABurstOfReleasesOnAStalledStoreTakesAsLongAsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, backendtest.NewPooled(memory.New(nil), time.Hour), &pawl.Options{TTL: 20 * time.Second})
		leases := acquireMany(t, c, 1100)

		began := time.Now()
		if failed := releaseEach(leases); failed != len(leases) || time.Since(began) > 5*time.Second {
			t.Errorf("got %d errors after %v, want %d within 5s", failed, time.Since(began), len(leases))
		}
		time.Sleep(time.Minute) // until the retries have ended
	})
}

// An unpooled is a store that takes 32 attempts at a time, and any number of releases.
type unpooled struct {
	driver.Backend
	takes time.Duration
}

func (b unpooled) Traits() driver.Traits {
	traits := b.Backend.Traits()
	traits.ConcurrentAttempts = 32
	return traits
}

func (b unpooled) Release(ctx context.Context, c driver.Claim) error {
	err := b.Backend.Release(ctx, c)
	time.Sleep(b.takes)
	return err
}

func TestReleasesWaitForEachOtherOnlyInABurst(t *testing.T) {
	for _, test := range []struct {
		name            string
		limit, releases int
	}{
		{"more than the store's attempts", 0, 200},
		{"as many as the user allows", 1100, 1100},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, unpooled{memory.New(nil), time.Second}, &pawl.Options{ConcurrentAttempts: test.limit})
				leases := acquireMany(t, c, test.releases)

				began := time.Now()
				if failed := releaseEach(leases); failed > 0 || time.Since(began) != time.Second {
					t.Errorf("got %d errors after %v, want none after 1s", failed, time.Since(began))
				}
			})
		})
	}
}

// A release that has waited for its turn can't tell a loss from an expiry during that wait. This one can.
func TestAReleaseThatHadNoWaitReportsALossAfterTheExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: unpooled{Backend: memory.New(nil)}}
		clock := new(offset)
		b.OnRelease = func(context.Context, driver.Claim) error {
			clock.sleep(time.Hour)
			return driver.ErrLost
		}
		c := newClient(t, b, &pawl.Options{Clock: clock})
		defer c.Close()

		if err := acquire(t, c.Mutex("k")).Release(t.Context()); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}
