package coretest_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

var errDenied = fmt.Errorf("%w: %w", driver.ErrRefused, fs.ErrPermission)

// afterSuccess runs f with a client that has had the key "k". Its TTL is 10 s.
func afterSuccess(t *testing.T, f func(*testing.T, *backendtest.Faulty, *pawl.Client)) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		c := newClient(t, b, nil)
		defer c.Close()
		acquire(t, c.Mutex("k")).Release(t.Context())
		f(t, b, c)
	})
}

func noWork(context.Context, *pawl.Lease) error { return nil }

func TestWaitersOutlastTheDenialsOfAStartingServer(t *testing.T) {
	for _, down := range []time.Duration{0, 7 * time.Second} {
		afterSuccess(t, func(t *testing.T, b *backendtest.Faulty, c *pawl.Client) {
			b.Fail(errDown)
			var all sync.WaitGroup
			for _, key := range []string{"k", "k", "k", "order 1", "order 2"} {
				all.Go(func() {
					if err := c.Mutex(key).Do(t.Context(), noWork); err != nil {
						t.Errorf("after an outage of %v: %v", down, err)
					}
				})
			}
			time.Sleep(down)
			b.Fail(errDenied)
			time.Sleep(8 * time.Second)
			b.Heal()
			all.Wait()
		})
	}
}

func TestAnElectionOutlastsDenialsAfterAnyOutage(t *testing.T) {
	for down := time.Duration(0); down < 30*time.Second; down += time.Second {
		afterSuccess(t, func(t *testing.T, b *backendtest.Faulty, c *pawl.Client) {
			b.Fail(errDown)
			time.AfterFunc(down, func() { b.Fail(errDenied) })
			time.AfterFunc(down+8*time.Second, b.Heal)
			if err := c.Election("k").Run(t.Context(), noWork); err != nil {
				t.Errorf("after an outage of %v: %v", down, err)
			}
		})
	}
}

func TestADenialEndsAnElectionAfterOneTTL(t *testing.T) {
	afterSuccess(t, func(t *testing.T, b *backendtest.Faulty, c *pawl.Client) {
		b.Fail(errDenied)
		began := time.Now()
		err := c.Election("k").Run(t.Context(), noLeader(t))
		if took := time.Since(began); !errors.Is(err, fs.ErrPermission) || took < 10*time.Second || took > 12*time.Second {
			t.Errorf("got %v after %v, want the denial after 10s and one pause", err, took)
		}
	})
}

func TestADenialOfOneKeyEndsAWaitAtOnce(t *testing.T) {
	afterSuccess(t, func(t *testing.T, b *backendtest.Faulty, c *pawl.Client) {
		b.Fail(errDenied, backendtest.Acquire)
		began := time.Now()
		_, err := c.Mutex("of another team").Acquire(t.Context())
		if took := time.Since(began); !errors.Is(err, fs.ErrPermission) || took != 0 {
			t.Errorf("got %v after %v, want the denial at once", err, took)
		}
	})
}

func TestAReleaseIsRepeatedAfterADenial(t *testing.T) {
	afterSuccess(t, func(t *testing.T, b *backendtest.Faulty, c *pawl.Client) {
		lease := acquire(t, c.Mutex("k"))
		b.Fail(errDenied)
		if err := lease.Release(t.Context()); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("got %v, want the denial", err)
		}
		time.AfterFunc(2500*time.Millisecond, b.Heal)
		time.Sleep(4 * time.Second)
		if _, err := c.Mutex("k").TryAcquire(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
