package coretest_test

import (
	"context"
	"errors"
	"maps"
	"slices"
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

// A pausingStore is like Redis: it can pause its grants, and tells a holder when it doubts a lease.
type pausingStore struct {
	driver.Backend
	until   atomic.Pointer[time.Time]
	renewer atomic.Value
}

func (s *pausingStore) pause(d time.Duration) { s.until.Store(new(time.Now().Add(d))) }

func (s *pausingStore) doubt(key string) {
	s.renewer.Load().(driver.Renewer).RenewNow([]string{key})
	synctest.Wait()
}

func (s *pausingStore) Traits() driver.Traits {
	traits := s.Backend.Traits()
	traits.Pace = 30 * time.Second
	return traits
}

func (s *pausingStore) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	s.renewer.Store(c.Renewer)
	if until := s.until.Load(); until != nil && time.Until(*until) > 0 {
		return driver.Grant{}, backendtest.Pause(time.Until(*until))
	}
	return s.Backend.Acquire(ctx, c)
}

// withPausingStore runs test with a client of a pausingStore, and another one that never meets a pause.
func withPausingStore(t *testing.T, o *pawl.Options, test func(t *testing.T, s *pausingStore, c, other *pawl.Client)) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		s := &pausingStore{Backend: memory.New(store)}
		c, other := newClient(t, s, o), newClient(t, memory.New(store), &pawl.Options{TTL: 10 * time.Second, RenewEvery: -1})
		defer c.Close()
		defer other.Close()
		test(t, s, c, other)
	})
}

func TestAShortPauseDoesNotCountAgainstTheWaitLimit(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name                     string
		wait, pause, after, want time.Duration
	}{
		{"the limit ends in the pause", 1000 * ms, 1500 * ms, 0, 2500 * ms},
		{"the limit ends just after it", 1700 * ms, 1500 * ms, 0, 3200 * ms},
		{"a long limit", 6000 * ms, 1500 * ms, 0, 7500 * ms},
		{"the call begins in the pause", 2000 * ms, 1500 * ms, 1000 * ms, 2500 * ms},
		{"the call begins after it", 1000 * ms, 1500 * ms, 2000 * ms, 1000 * ms},
		{"a long pause counts", 6000 * ms, 4000 * ms, 0, 6000 * ms},
	} {
		t.Run(test.name, func(t *testing.T) {
			withPausingStore(t, &pawl.Options{Wait: test.wait}, func(t *testing.T, s *pausingStore, c, other *pawl.Client) {
				acquire(t, other.Mutex("k"))
				s.pause(test.pause)
				go c.Mutex("earlier").TryAcquire(t.Context())
				time.Sleep(test.after)

				var callers sync.WaitGroup
				began := time.Now()
				for _, lock := range []func() error{
					func() error { _, err := c.Mutex("k").Acquire(t.Context()); return err },
					func() error { _, err := c.Mutex("k").Acquire(t.Context()); return err },
					func() error { _, err := c.Multi(c.Mutex("j"), c.Mutex("k")).Acquire(t.Context()); return err },
				} {
					callers.Go(func() {
						err := lock()
						if took := time.Since(began); !errors.Is(err, pawl.ErrHeld) || took != test.want {
							t.Errorf("got %v after %v, want ErrHeld after %v", err, took, test.want)
						}
					})
				}
				callers.Wait()
			})
		})
	}
}

func TestResumeWaitsForAPauseThatOutlastsTheTTL(t *testing.T) {
	withPausingStore(t, nil, func(t *testing.T, s *pausingStore, c, other *pawl.Client) {
		handle := detach(t, acquire(t, other.Mutex("k")))
		s.pause(41 * time.Second)
		began := time.Now()
		_, err := c.Resume(t.Context(), handle)
		if took := time.Since(began); err != nil || took < 41*time.Second || took > 42*time.Second {
			t.Errorf("got %v after %v, want the lease after 41s", err, took)
		}
	})
}

func TestACancellationEndsTheWaitOfResume(t *testing.T) {
	withPausingStore(t, nil, func(t *testing.T, s *pausingStore, c, other *pawl.Client) {
		handle := detach(t, acquire(t, other.Mutex("k")))
		s.pause(41 * time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(5250*time.Millisecond, cancel)
		began := time.Now()
		_, err := c.Resume(ctx, handle)
		if took := time.Since(began); !errors.Is(err, context.Canceled) || took != 5250*time.Millisecond {
			t.Errorf("got %v after %v, want the cancellation after 5.25s", err, took)
		}
	})
}

// The first worker may have written with the token, so the second must not get it.
func TestAWaitingResumeDoesNotKeepTheLockOfADeadWorker(t *testing.T) {
	withPausingStore(t, nil, func(t *testing.T, s *pausingStore, c, _ *pawl.Client) {
		handle := detach(t, acquire(t, c.With(pawl.Options{TTL: 10 * time.Second}).Mutex("k")))
		link := &backendtest.Faulty{Backend: s.Backend}
		dead := newClient(t, link, nil)
		defer dead.Close()
		if _, err := dead.Resume(t.Context(), handle); err != nil {
			t.Fatal(err)
		}
		link.Fail(driver.ErrRefused)
		defer link.Heal()

		s.pause(41 * time.Second)
		if _, err := c.Resume(t.Context(), handle); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

func TestADoubtTellsAHolderThatRenewsByHandOfItsLoss(t *testing.T) {
	withPausingStore(t, &pawl.Options{RenewEvery: -1}, func(t *testing.T, s *pausingStore, c, _ *pawl.Client) {
		lease := acquire(t, c.Mutex("k"))
		state, err := s.Inspect(t.Context(), "k", driver.Query{Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Release(t.Context(), state.Holders[0].Claim); err != nil {
			t.Fatal(err)
		}
		s.doubt("k")
		if err := lease.Check(0); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

func TestADoubtGivesAHolderThatRenewsByHandNoTime(t *testing.T) {
	withPausingStore(t, &pawl.Options{TTL: 30 * time.Second, RenewEvery: -1}, func(t *testing.T, s *pausingStore, c, other *pawl.Client) {
		lease := acquire(t, c.Mutex("k"))
		time.Sleep(20 * time.Second)
		s.doubt("k")
		if err := lease.Check(0); err != nil {
			t.Errorf("a lease that the store has: got %v, want it kept", err)
		}
		time.Sleep(10*time.Second + time.Millisecond)
		if _, err := other.Mutex("k").TryAcquire(t.Context()); err != nil {
			t.Errorf("after the TTL: got %v, want the key free", err)
		}
	})
}

func TestOnlyAJobTellsTheStoreItsOwnTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := map[string][]time.Duration{}
		store := memory.New(nil)
		c := newClient(t, &backendtest.Faulty{
			Backend: store,
			OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
				got[c.Key] = append(got[c.Key], c.OwnTTL)
				return store.Acquire(ctx, c)
			},
			OnRenew: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
				got[c.Key] = append(got[c.Key], c.OwnTTL)
				return store.Renew(ctx, c)
			},
		}, &pawl.Options{TTL: time.Minute})
		defer c.Close()

		resumeShared(t, c, detach(t, acquire(t, c.Mutex("lock"))))
		resumeShared(t, c, detach(t, acquire(t, c.Once("job", 2*time.Minute).Lock())))
		want := map[string][]time.Duration{"lock": {0, 0, 0}, "job": {time.Minute, time.Minute, time.Minute}}
		if !maps.EqualFunc(got, want, slices.Equal) {
			t.Errorf("got %v for the acquire, the detach and the resume, want %v", got, want)
		}
	})
}
