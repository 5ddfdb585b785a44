package coretest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

const releaseTime = 10 * time.Millisecond

func slowReleases(store *memory.Store) *backendtest.Faulty {
	return &backendtest.Faulty{Backend: memory.New(store), Before: backendtest.Sleep(releaseTime, backendtest.Release)}
}

// The process may exit as soon as any call of Close returns.
func TestCloseWaitsForAReleaseInFlight(t *testing.T) {
	for _, test := range []struct {
		name           string
		release, close bool // what other goroutines have begun
	}{
		{name: "of Release", release: true},
		{name: "of an earlier Close", close: true},
		{name: "that an earlier Close waits for", release: true, close: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := new(memory.Store)
				c := newClient(t, slowReleases(store), nil)
				lease := acquire(t, c.Mutex("k"))
				if test.release {
					go lease.Release(t.Context())
					synctest.Wait()
				}
				if test.close {
					go c.Close()
					synctest.Wait()
				}

				began := time.Now()
				if err := c.Close(); err != nil || time.Since(began) != releaseTime {
					t.Errorf("got %v after %v, want nil after %v", err, time.Since(began), releaseTime)
				}
				wantFree(t, store, "k")
			})
		})
	}
}

func TestEveryCloseGivesUpOnAHungRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, &backendtest.Faulty{Backend: memory.New(nil), Before: backendtest.Sleep(time.Minute, backendtest.Release)}, nil)
		go acquire(t, c.Mutex("k")).Release(t.Context())
		synctest.Wait()

		began, first := time.Now(), make(chan error, 1)
		go func() { first <- c.Close() }()
		synctest.Wait()
		c.Close()
		if err := <-first; err == nil || time.Since(began) != 5*time.Second {
			t.Errorf("got %v after %v, want an error after 5s", err, time.Since(began))
		}
		time.Sleep(time.Hour) // the release is being retried
	})
}

func TestAnObserverThatClosesDoesNotWaitForItself(t *testing.T) {
	for _, test := range []struct {
		name     string
		observer func(closeClient func()) *pawl.Observer
		end      func(*pawl.Client, *pawl.Lease) error
	}{
		{
			"Lost",
			func(f func()) *pawl.Observer { return &pawl.Observer{Lost: func(*pawl.Lease, *pawl.LostError) { f() }} },
			func(c *pawl.Client, _ *pawl.Lease) error { return c.Close() },
		},
		{
			"Released",
			func(f func()) *pawl.Observer {
				return &pawl.Observer{Released: func(*pawl.Lease, time.Duration, error) { f() }}
			},
			func(_ *pawl.Client, l *pawl.Lease) error { return l.Release(context.Background()) },
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var c *pawl.Client
				var reported atomic.Bool
				c = newClient(t, slowReleases(new(memory.Store)), &pawl.Options{Observer: test.observer(func() {
					c.Close()
					time.Sleep(time.Second)
					reported.Store(true)
				})})
				lease := acquire(t, c.Mutex("k"))

				began, want := time.Now(), releaseTime+time.Second
				if err := test.end(c, lease); err != nil || !reported.Load() || time.Since(began) != want {
					t.Errorf("got %v after %v, want nil when the observer has returned, after %v", err, time.Since(began), want)
				}
			})
		})
	}
}

// A channel of a bubble that has ended would crash the test.
func TestASecondCloseWorksOutsideTheBubbleOfTheFirst(t *testing.T) {
	var c *pawl.Client
	synctest.Test(t, func(t *testing.T) {
		c = newClient(t, slowReleases(new(memory.Store)), nil)
		acquire(t, c.Mutex("k"))
		go c.Close()
		synctest.Wait()
		c.Close()
	})
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// Each request of a Multi takes a millisecond, and Close comes at the same moment as a response.
func TestCloseUsesUpThePeriodsOfAMultiOnlyIfItsWorkRuns(t *testing.T) {
	for _, test := range []struct {
		name    string
		closeAt time.Duration
	}{
		{"at the first grant", time.Millisecond},
		{"between the grants", 1500 * time.Microsecond},
		{"at the last grant", 2 * time.Millisecond},
		{"during the work", 3 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			for range 50 { // the scheduler chooses the order
				synctest.Test(t, func(t *testing.T) {
					store := new(memory.Store)
					c := newClient(t, &backendtest.Faulty{Backend: memory.New(store), After: backendtest.Sleep(time.Millisecond, backendtest.Acquire)}, nil)
					time.AfterFunc(test.closeAt, func() { c.Close() })
					ran := false
					c.Multi(c.Once("a", periodtest.Interval(time.Hour)).Lock(), c.Once("b", periodtest.Interval(time.Hour)).Lock()).Do(t.Context(), func(ctx context.Context, _ pawl.MultiLease) error {
						ran = true
						<-ctx.Done()
						return nil
					})

					time.Sleep(time.Second)
					want := map[bool]func(*testing.T, *memory.Store, string){false: wantFree, true: wantPeriodUsed}[ran]
					want(t, store, "a")
					want(t, store, "b")
				})
			}
		})
	}
}
