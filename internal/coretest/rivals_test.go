package coretest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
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

// A forgetfulScene is one client on a store that can lose the key "k". The TTL is 30 s, so the margin is 1 s.
type forgetfulScene struct {
	*testing.T
	*pawl.Client
	store    *memory.Store
	backend  *backendtest.Faulty
	observer pawl.Observer
}

// forgetful runs f in virtual time.
func forgetful(t *testing.T, f func(s *forgetfulScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &forgetfulScene{T: t, store: new(memory.Store)}
		s.backend = &backendtest.Faulty{Backend: memory.New(s.store)}
		s.Client = newClient(t, s.backend, &pawl.Options{TTL: 30 * time.Second, Observer: &s.observer})
		defer time.Sleep(time.Hour) // for work that hangs
		defer s.Close()
		f(s)
	})
}

// lose deletes the holders of "k", without a notice.
func (s *forgetfulScene) lose() { s.loseKey("k") }

func (s *forgetfulScene) loseKey(key string) {
	state, _ := s.backend.Backend.Inspect(s.Context(), key, driver.Query{Limit: 100})
	for _, h := range state.Holders {
		if h.Held {
			_ = s.backend.Backend.Release(s.Context(), h.Claim)
		}
	}
}

func (s *forgetfulScene) force(l *pawl.Lease) {
	if err := s.ForceRelease(s.Context(), "k", l.ID(), "it hangs"); err != nil {
		s.Fatal(err)
	}
}

// work starts a function under l that returns stopsAfter after it is told to.
func (s *forgetfulScene) work(l *pawl.Lock, stopsAfter time.Duration) *pawl.Lease {
	working := make(chan *pawl.Lease)
	go l.Do(s.Context(), func(ctx context.Context, lease *pawl.Lease) error {
		working <- lease
		<-ctx.Done()
		time.Sleep(stopsAfter)
		return nil
	})
	return <-working
}

// gets returns the lease from get, which must take exactly want.
func (s *forgetfulScene) gets(ctx context.Context, get func(context.Context) (*pawl.Lease, error), want time.Duration) *pawl.Lease {
	s.Helper()
	start := time.Now()
	l, err := get(ctx)
	if took := time.Since(start); err != nil || took != want {
		s.Fatalf("got %v after %v, want the lock after %v", err, took, want)
	}
	return l
}

// onRenewal lets hook delay or fail the renewals of old, or with ofOld false those of all other leases.
func (s *forgetfulScene) onRenewal(old *pawl.Lease, ofOld bool, hook func(context.Context) error) {
	s.backend.OnRenew = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		if (c.ID == old.ID()) == ofOld {
			if err := hook(ctx); err != nil {
				return driver.Grant{}, err
			}
		}
		return s.backend.Backend.Renew(ctx, c)
	}
}

// swallowFirst returns a hook that loses one request.
func swallowFirst() func(context.Context) error {
	var swallowed atomic.Bool
	return func(ctx context.Context) error {
		if !swallowed.Swap(true) {
			<-ctx.Done()
		}
		return ctx.Err()
	}
}

func TestEveryKindOfCallerWaitsForLostWorkOfItsClient(t *testing.T) {
	type getter = func(context.Context) (*pawl.Lease, error)
	for name, caller := range map[string]func(*forgetfulScene) getter{
		"waiter":    func(s *forgetfulScene) getter { return s.Mutex("k").Acquire },
		"try":       func(s *forgetfulScene) getter { return s.Mutex("k").TryAcquire },
		"reader":    func(s *forgetfulScene) getter { return s.ReadLock("k").Acquire },
		"semaphore": func(s *forgetfulScene) getter { return s.Semaphore("k", 5).Acquire },
		"once":      func(s *forgetfulScene) getter { return s.Once("k", time.Hour).Lock().TryAcquire },
		"election":  func(s *forgetfulScene) getter { return s.Election("k").Campaign },
		"multi": func(s *forgetfulScene) getter {
			return func(ctx context.Context) (*pawl.Lease, error) {
				leases, err := s.Multi(s.Mutex("a"), s.Mutex("k")).Acquire(ctx)
				return leases.Lease("k"), err
			}
		},
		"resume": func(s *forgetfulScene) getter {
			other := newClient(s.T, s.backend, nil)
			defer other.Close()
			handle, _ := acquire(s.T, other.Mutex("k")).Detach(s.Context())
			return func(ctx context.Context) (*pawl.Lease, error) { return s.Resume(ctx, handle) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				s.work(s.Mutex("k"), 300*time.Millisecond)
				time.Sleep(time.Second) // a waiter no longer expects a hand-over
				s.lose()
				s.gets(s.Context(), caller(s), 300*time.Millisecond)
			})
		})
	}
}

func TestHungWorkDelaysEachCallerOnlyForItsMargin(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		s.work(s.Mutex("k"), time.Minute)
		s.lose()

		// The first caller gives up. The work has been told by then, but the next caller must wait too.
		_, err := s.ReadLock("k").Acquire(after(s.T, 100*time.Millisecond))
		if !errors.Is(err, pawl.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("got %v, want a timeout behind a holder", err)
		}
		wantOneError(s.T, err, "acquire")
		synctest.Wait()
		s.gets(s.Context(), s.Mutex("k").TryAcquire, 900*time.Millisecond)
	})
}

func TestAForcedHolderLearnsWhyAndDelaysNobody(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		old := s.work(s.Mutex("k"), time.Minute)
		s.force(old)
		s.gets(s.Context(), s.Mutex("k").TryAcquire, 0)
		if lost, _ := errors.AsType[*pawl.LostError](old.Check(0)); lost == nil || lost.Notice == nil || lost.Notice.Why != "it hangs" {
			s.Errorf("got %v, want the operator's reason", lost)
		}
	})
}

func TestAForgottenLeaseTakesHalfOfTheCallersTime(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		acquire(s.T, s.Mutex("k"))
		s.lose()
		s.gets(after(s.T, 300*time.Millisecond), s.ReadLock("k").Acquire, 150*time.Millisecond)
	})
}

func TestAMultiWaitsOnceForTheRivalsOfAllItsKeys(t *testing.T) {
	for name, c := range map[string]struct {
		keys  int
		get   func(*pawl.Multi, context.Context) (pawl.MultiLease, error)
		opts  pawl.Options
		limit time.Duration
		want  time.Duration
	}{
		"try":                      {20, (*pawl.Multi).TryAcquire, pawl.Options{}, time.Hour, time.Second},
		"try behind manual leases": {20, (*pawl.Multi).TryAcquire, pawl.Options{RenewEvery: -1}, time.Hour, time.Second},
		"try with a deadline":      {20, (*pawl.Multi).TryAcquire, pawl.Options{}, time.Second, 500 * time.Millisecond},
		"wait for many keys":       {300, (*pawl.Multi).Acquire, pawl.Options{}, time.Hour, time.Second},
		"wait with a deadline":     {300, (*pawl.Multi).Acquire, pawl.Options{}, time.Second, 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				var locks []*pawl.Lock
				var old pawl.MultiLease
				for i := range c.keys {
					locks = append(locks, s.With(c.opts).Mutex(fmt.Sprint("k", i)))
					old = append(old, acquire(s.T, locks[i]))
					s.loseKey(old[i].Key())
				}
				time.Sleep(time.Second) // a waiter no longer expects a hand-over
				n := s.count(0, 0)

				start := time.Now()
				_, err := c.get(s.Multi(locks...), after(s.T, c.limit))
				if took := time.Since(start); err != nil || took != c.want || slices.ContainsFunc(old, (*pawl.Lease).Valid) {
					s.Errorf("got %v after %v, want the locks after %v, and no valid old lease", err, took, c.want)
				}
				if got := int(n.renewals.Load() + n.lookUps.Load()); got > 5*c.keys {
					s.Errorf("got %d renewals and look-ups, want at most 5 for each key", got)
				}
			})
		})
	}
}

func TestAMultiAsksOnceAboutTheLeasesInItsWay(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		var locks []*pawl.Lock
		for _, key := range []string{"a", "b", "c"} {
			locks = append(locks, s.Mutex(key))
			acquire(s.T, s.Mutex(key))
			s.loseKey(key)
		}
		fits, blocks := acquire(s.T, s.ReadLock("y")), acquire(s.T, s.Mutex("z"))
		var ofFits, ofBlocks atomic.Int32
		s.backend.OnRenew = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			switch c.ID {
			case fits.ID():
				ofFits.Add(1)
			case blocks.ID():
				ofBlocks.Add(1)
			default:
				time.Sleep(time.Millisecond)
			}
			return s.backend.Backend.Renew(ctx, c)
		}

		_, err := s.Multi(append(locks, s.ReadLock("y"), s.Mutex("z"))...).TryAcquire(after(s.T, time.Second))
		if !errors.Is(err, pawl.ErrHeld) || ofFits.Load() != 0 || ofBlocks.Load() != 1 {
			s.Errorf("got %v after %d and %d renewals, want ErrHeld after 0 and 1", err, ofFits.Load(), ofBlocks.Load())
		}
	})
}

func TestAHandedOverOrDowngradedLeaseIsStillARival(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		other := newClient(s.T, s.backend, nil)
		defer other.Close()
		blocker := acquire(s.T, other.Mutex("k"))
		leases := make(chan *pawl.Lease)
		for range 2 {
			go func() { leases <- acquire(s.T, s.WriteLock("k")) }()
		}
		time.Sleep(time.Minute) // the head's next request reserves a token for the second waiter
		blocker.Release(s.Context())
		first := <-leases
		first.Release(s.Context())
		second := <-leases
		if err := second.Downgrade(s.Context(), s.ReadLock("k")); err != nil || second.ID() != first.ID() {
			s.Fatalf("got %v and the claim %s, want a downgrade of %s", err, second.ID(), first.ID())
		}

		s.lose()
		s.gets(s.Context(), s.Mutex("k").TryAcquire, time.Second)
		if second.Valid() {
			s.Error("the old lease is still valid")
		}
	})
}

func TestALeaseThatFitsCostsNoFurtherRequest(t *testing.T) {
	for name, before := range map[string]func(*forgetfulScene){
		"free":     func(*forgetfulScene) {},
		"released": func(s *forgetfulScene) { acquire(s.T, s.Mutex("k")).Release(s.Context()) },
		"reader":   func(s *forgetfulScene) { acquire(s.T, s.ReadLock("k")) },
		"downgraded": func(s *forgetfulScene) {
			acquire(s.T, s.WriteLock("k")).Downgrade(s.Context(), s.ReadLock("k"))
		},
		"expired": func(s *forgetfulScene) {
			<-acquire(s.T, s.With(pawl.Options{MaxHold: time.Second}).Mutex("k")).Context(s.Context()).Done()
			s.lose()
		},
		"detached": func(s *forgetfulScene) {
			acquire(s.T, s.Mutex("k")).Detach(s.Context())
			s.lose()
		},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				var requests atomic.Int32
				s.backend.Before = func(context.Context, backendtest.Op) error { requests.Add(1); return nil }
				before(s)
				synctest.Wait() // until the earlier lease has sent its last request
				requests.Store(0)
				s.gets(s.Context(), s.ReadLock("k").TryAcquire, 0)
				if synctest.Wait(); requests.Load() != 1 {
					s.Errorf("got %d requests, want 1", requests.Load())
				}
			})
		})
	}
}

func TestTheLaterResponseMayBeTheLostGrant(t *testing.T) {
	for _, waits := range []bool{false, true} {
		t.Run(fmt.Sprint("waits=", waits), func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				var delayed atomic.Bool
				s.backend.After = func(_ context.Context, op backendtest.Op) error {
					if op == backendtest.Acquire && !delayed.Swap(true) {
						s.lose()
						time.Sleep(time.Second)
					}
					return nil
				}
				s.observer.Lost = func(_ *pawl.Lease, err *pawl.LostError) { s.Errorf("the observer got %v", err) }
				time.AfterFunc(time.Millisecond, func() {
					healthy, err := s.Mutex("k").TryAcquire(s.Context())
					time.Sleep(2*time.Second - time.Millisecond)
					if err = errors.Join(err, healthy.Release(s.Context())); err != nil {
						s.Errorf("the healthy lease: %v", err)
					}
				})

				if waits {
					s.gets(s.Context(), s.Mutex("k").Acquire, 2*time.Second).Release(s.Context())
				} else if _, err := s.Mutex("k").TryAcquire(s.Context()); !errors.Is(err, pawl.ErrHeld) {
					s.Errorf("got %v, want ErrHeld", err)
				}
				time.Sleep(2 * time.Second)
				wantFree(s.T, s.store, "k")
			})
		})
	}
}

func TestARenewalFromBeforeTheLossConfirmsNothing(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		s.backend.After = backendtest.Sleep(100*time.Millisecond, backendtest.Renew)
		old := s.work(s.With(pawl.Options{RenewEvery: 5 * time.Second}).Mutex("k"), 0)
		go old.Renew(s.Context())
		time.Sleep(50 * time.Millisecond)
		s.lose()
		s.gets(s.Context(), s.ReadLock("k").Acquire, 200*time.Millisecond) // one renewal of each lease
	})
}

func TestARivalIsRenewedAgainAfterAStaleResponse(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		s.backend.After = backendtest.Sleep(100*time.Millisecond, backendtest.Renew)
		s.work(s.Mutex("k"), 0)
		time.Sleep(10*time.Second + 50*time.Millisecond) // the first renewal has no jitter
		s.lose()
		s.gets(s.Context(), s.ReadLock("k").Acquire, 250*time.Millisecond)
	})
}

func TestALostRequestDelaysTheNextCallerOnlyBriefly(t *testing.T) {
	for name, c := range map[string]struct {
		ofOld bool
		want  time.Duration
	}{
		"the renewal of the rival":     {true, time.Second},
		"the renewal of the new lease": {false, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				old := acquire(s.T, s.Mutex("k"))
				s.force(old)
				s.onRenewal(old, c.ofOld, swallowFirst())
				s.gets(s.Context(), s.ReadLock("k").Acquire, c.want)
			})
		})
	}
}

// The store takes one renewal at a time, as those of package record do for one key.
func TestAHungRenewalOfARivalIsGivenUp(t *testing.T) {
	for name, renewEvery := range map[string]time.Duration{"automatic": 0, "manual": -1} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				old := acquire(s.T, s.With(pawl.Options{RenewEvery: renewEvery}).Mutex("k"))
				s.force(old)
				turn, swallow := make(chan struct{}, 1), swallowFirst()
				s.onRenewal(old, true, func(ctx context.Context) error {
					turn <- struct{}{}
					defer func() { <-turn }()
					return swallow(ctx)
				})
				s.gets(s.Context(), s.ReadLock("k").Acquire, 5*time.Second)
			})
		})
	}
}

func TestASlowRenewalOfARivalCounts(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		old := acquire(s.T, s.Mutex("k"))
		s.force(old)
		s.onRenewal(old, true, func(ctx context.Context) error {
			time.Sleep(4500 * time.Millisecond)
			return ctx.Err()
		})
		s.gets(s.Context(), s.Mutex("k").TryAcquire, 4500*time.Millisecond)
	})
}

func TestARivalOnASlowStoreOutlivesTheCallerThatDoubtedIt(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		old := acquire(s.T, s.With(pawl.Options{TTL: time.Minute}).Mutex("k"))
		s.backend.OnAcquire = memory.New(nil).Acquire // it grants the key, while the first store keeps the old lease
		s.onRenewal(old, true, func(ctx context.Context) error {
			time.Sleep(6 * time.Second)
			return ctx.Err()
		})
		if _, err := s.Mutex("k").TryAcquire(s.Context()); !errors.Is(err, pawl.ErrHeld) {
			s.Errorf("got %v, want ErrHeld", err)
		}
		time.Sleep(2 * time.Minute)
		if err := old.Check(0); err != nil {
			s.Error(err)
		}
	})
}

func TestATryIsRefusedIfTheStoreSaysNothingAboutItsRival(t *testing.T) {
	for name, lock := range map[string]func(*forgetfulScene) func(context.Context) (*pawl.Lease, error){
		"try": func(s *forgetfulScene) func(context.Context) (*pawl.Lease, error) { return s.Mutex("k").TryAcquire },
		"a job with a short limit for a holder": func(s *forgetfulScene) func(context.Context) (*pawl.Lease, error) {
			return s.Once("k", time.Hour).LockWithin(pawl.OnceWait{Holder: time.Millisecond, Outage: time.Minute}).Acquire
		},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				old := acquire(s.T, s.Mutex("k"))
				s.lose()
				s.backend.Fail(errDown, backendtest.Renew)
				start := time.Now()
				_, err := lock(s)(s.Context())
				if !errors.Is(err, pawl.ErrHeld) || time.Since(start) != 5*time.Second || !old.Valid() {
					s.Errorf("got %v after %v, beside a lease that says %v; want ErrHeld after 5s", err, time.Since(start), old.Check(0))
				}
				synctest.Wait()
				wantFree(s.T, s.store, "k")
			})
		})
	}
}

func TestAJobIsNotSkippedForItsOwnUnconfirmedGrant(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		old := acquire(s.T, s.Mutex("k"))
		s.force(old)
		s.onRenewal(old, false, func(context.Context) error { return errDown })
		s.backend.Before = backendtest.Sleep(time.Millisecond, backendtest.Release)

		ran, err := s.Once("k", time.Hour).Do(s.Context(), func(context.Context, *pawl.Lease) error { return nil })
		if ran || !errors.Is(err, errDown) {
			s.Errorf("got %v and %v, want the store's error", ran, err)
		}
		wantOneError(s.T, err, "acquire")
		time.Sleep(time.Second)
		wantFree(s.T, s.store, "k")
	})
}

func TestTheOptionsOfANewLeaseApplyOnceItsCallerHasIt(t *testing.T) {
	for name, c := range map[string]struct {
		opts   pawl.Options
		reason string
	}{
		"maximum hold":   {pawl.Options{MaxHold: 300 * time.Millisecond}, driver.MaxHold},
		"manual renewal": {pawl.Options{TTL: 300 * time.Millisecond, RenewEvery: -1}, driver.Expired},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				s.work(s.Mutex("k"), time.Minute)
				s.lose()
				var acquires atomic.Int32
				s.backend.OnAcquire = func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
					acquires.Add(1)
					return s.backend.Backend.Acquire(ctx, claim)
				}

				l := s.gets(s.Context(), s.With(c.opts).Mutex("k").TryAcquire, time.Second)
				if err := l.Check(250 * time.Millisecond); err != nil || acquires.Load() != 1 {
					s.Errorf("got %v after %d acquires, want the first grant with its whole time", err, acquires.Load())
				}
				time.Sleep(300 * time.Millisecond)
				if lost, _ := errors.AsType[*pawl.LostError](l.Check(0)); lost == nil || lost.Reason != c.reason {
					s.Errorf("got %v, want a loss with the reason %s", lost, c.reason)
				}
			})
		})
	}
}

func TestTheObserverSeesANewLeaseOnlyOnceItsCallerHasIt(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		var mu sync.Mutex
		var events []string
		note := func(l *pawl.Lease, event string) {
			mu.Lock()
			defer mu.Unlock()
			if l.Token().Shared {
				events = append(events, event)
			}
		}
		s.observer.Acquired = func(_ context.Context, l *pawl.Lease, _ time.Duration, _ int) { note(l, "acquired") }
		s.observer.Renewed = func(l *pawl.Lease, _, _ time.Duration) { note(l, "renewed") }
		s.observer.Asked = func(l *pawl.Lease, _ pawl.Notice) { note(l, "asked") }
		s.work(s.Mutex("k"), time.Minute)
		s.lose()
		time.AfterFunc(time.Millisecond, func() { s.AskRelease(s.Context(), "k", "please") })

		s.gets(s.Context(), s.ReadLock("k").Acquire, time.Second).Renew(s.Context())
		if want := []string{"acquired", "renewed", "asked"}; !slices.Equal(events, want) {
			s.Errorf("got %v, want %v", events, want)
		}
	})
}

func TestAManualRivalIsLookedUpAndNotExtended(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		lock := s.With(pawl.Options{RenewEvery: -1}).Semaphore("k", 2)
		healthy, stuck := acquire(s.T, lock), acquire(s.T, lock)
		time.Sleep(time.Second)
		deadline := healthy.Deadline()
		s.force(stuck)
		s.backend.Fail(errDown, backendtest.Inspect)
		time.AfterFunc(time.Millisecond, s.backend.Heal)

		s.gets(s.Context(), lock.TryAcquire, time.Second) // the second look-up
		if stuck.Valid() || !healthy.Deadline().Equal(deadline) {
			s.Errorf("got %v and the deadline %v, want a loss and %v", stuck.Check(0), healthy.Deadline(), deadline)
		}
	})
}

func TestALateCopyInTheQueueDoesNotConfirmAManualRival(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		old := acquire(s.T, s.With(pawl.Options{RenewEvery: -1}).Mutex("k"))
		s.lose()
		s.backend.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			defer s.backend.Backend.Acquire(ctx, driver.Claim{Key: "k", ID: old.ID(), Weight: 1, Capacity: 1, TTL: time.Minute, Queue: true, Block: 1})
			return s.backend.Backend.Acquire(ctx, c)
		}
		s.gets(s.Context(), s.Mutex("k").TryAcquire, time.Second)
	})
}

// A tally counts the requests of a scene.
type tally struct{ renewals, lookUps atomic.Int32 }

// count counts the requests from now on, and delays each response to a renewal or a look-up.
func (s *forgetfulScene) count(renewal, lookUp time.Duration) *tally {
	n := new(tally)
	s.backend.After = func(_ context.Context, op backendtest.Op) error {
		switch op {
		case backendtest.Renew:
			n.renewals.Add(1)
			time.Sleep(renewal)
		case backendtest.Inspect:
			n.lookUps.Add(1)
			time.Sleep(lookUp)
		}
		return nil
	}
	return n
}

func TestWaitersShareTheRequestsAboutTheirRivals(t *testing.T) {
	const permits = 50
	for name, c := range map[string]struct {
		renewEvery      time.Duration
		renewal, lookUp time.Duration // the latencies
		apart           time.Duration // the time between two waiters
		lookUps         int32
	}{
		"automatic, in a burst":  {0, 100 * time.Millisecond, 10 * time.Millisecond, time.Millisecond, 10},
		"automatic, one by one":  {0, time.Millisecond, time.Millisecond, 5 * time.Millisecond, permits},
		"automatic, overlapping": {0, 7 * time.Millisecond, 7 * time.Millisecond, 5 * time.Millisecond, permits},
		"manual, in a burst":     {-1, 100 * time.Millisecond, 10 * time.Millisecond, time.Millisecond, 10},
		"manual, one by one":     {-1, time.Millisecond, time.Millisecond, 5 * time.Millisecond, permits},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				lock := s.With(pawl.Options{RenewEvery: c.renewEvery}).Semaphore("k", permits)
				for range permits {
					acquire(s.T, lock)
				}
				s.lose()
				n := s.count(c.renewal, c.lookUp)

				var all sync.WaitGroup
				for range permits {
					all.Go(func() {
						if _, err := lock.Acquire(after(s.T, 3*time.Second)); err != nil {
							s.Error(err)
						}
					})
					time.Sleep(c.apart)
				}
				all.Wait()

				// An old lease is renewed for the first waiter, and again if a look-up misses it meanwhile. A new one
				// is renewed early in its wait, and at the end.
				if n.renewals.Load() > 4*permits || n.lookUps.Load() > c.lookUps {
					s.Errorf("got %d renewals and %d look-ups, want at most %d and %d", n.renewals.Load(), n.lookUps.Load(), 4*permits, c.lookUps)
				}
			})
		})
	}
}

func TestOneLookUpAnswersForAllManualRivals(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		lock := s.With(pawl.Options{RenewEvery: -1}).Semaphore("k", 50)
		for range 49 {
			acquire(s.T, lock)
		}
		s.force(acquire(s.T, lock))
		n := s.count(0, 10*time.Millisecond)
		s.gets(s.Context(), lock.TryAcquire, 10*time.Millisecond)
		if n.renewals.Load() > 3 || n.lookUps.Load() != 1 { // one renewal of the forced lease, and two of the new one
			s.Errorf("got %d renewals and %d look-ups, want at most 3 and 1", n.renewals.Load(), n.lookUps.Load())
		}
	})
}

func TestALookUpFromBeforeTheLossConfirmsNothing(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		lock := s.With(pawl.Options{RenewEvery: -1}).Semaphore("k", 2)
		old := acquire(s.T, lock)
		s.force(acquire(s.T, lock))
		s.count(0, 100*time.Millisecond)
		go lock.TryAcquire(s.Context()) // its look-up finds old
		time.Sleep(50 * time.Millisecond)

		s.force(old)
		s.gets(s.Context(), lock.TryAcquire, 150*time.Millisecond)
		if old.Valid() {
			s.Error("the old lease is still valid")
		}
	})
}

func TestATryOutlastsALostOrSlowRequestAboutAManualRival(t *testing.T) {
	slow := func(context.Context) error { time.Sleep(2 * time.Second); return nil }
	for name, c := range map[string]struct {
		op   backendtest.Op
		hook func(context.Context) error
		want time.Duration
	}{
		"lost look-up": {backendtest.Inspect, swallowFirst(), time.Second},
		"slow look-up": {backendtest.Inspect, slow, 3 * time.Second},
		"lost renewal": {backendtest.Renew, swallowFirst(), time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				s.force(acquire(s.T, s.With(pawl.Options{RenewEvery: -1}).Mutex("k")))
				s.backend.Before = func(ctx context.Context, op backendtest.Op) error {
					if op != c.op {
						return nil
					}
					return c.hook(ctx)
				}
				s.gets(s.Context(), s.Mutex("k").TryAcquire, c.want)
			})
		})
	}
}

// A hook on the store's client puts each tenant's key in another place.
func TestLeasesThatTheStoreConfirmsAreAllHeld(t *testing.T) {
	type tenant struct{}
	for name, renewEvery := range map[string]time.Duration{"automatic": 0, "manual": -1} {
		t.Run(name, func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				places := map[any]driver.Backend{nil: s.backend.Backend, "a": memory.New(nil)}
				s.backend.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
					return places[ctx.Value(tenant{})].Acquire(ctx, c)
				}
				s.backend.OnRenew = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
					return places[ctx.Value(tenant{})].Renew(ctx, c)
				}

				lock := s.With(pawl.Options{RenewEvery: renewEvery}).Mutex("k")
				first := s.gets(context.WithValue(s.Context(), tenant{}, "a"), lock.TryAcquire, 0)
				second := s.gets(s.Context(), lock.TryAcquire, 0)
				if err := errors.Join(first.Check(0), second.Check(0)); err != nil {
					s.Error(err)
				}
			})
		})
	}
}

func TestAResumeThatGivesUpBehindARivalKeepsItsHandle(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		s.work(s.Mutex("k"), time.Minute)
		s.lose()
		other := newClient(s.T, s.backend, nil)
		defer other.Close()
		handle, _ := acquire(s.T, other.Mutex("k")).Detach(s.Context())

		if _, err := s.Resume(after(s.T, 100*time.Millisecond), handle); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("got %v, want a timeout", err)
		}
		resumed := s.gets(s.Context(), func(ctx context.Context) (*pawl.Lease, error) { return s.Resume(ctx, handle) }, 900*time.Millisecond)

		// Nothing of the first attempt may keep the key alive.
		resumed.Detach(s.Context())
		time.Sleep(time.Minute)
		wantFree(s.T, s.store, "k")
	})
}

func TestCloseEndsTheWaitForARival(t *testing.T) {
	forgetful(t, func(s *forgetfulScene) {
		s.work(s.Mutex("k"), time.Minute)
		s.lose()
		time.AfterFunc(time.Millisecond, func() { s.Close() })
		start := time.Now()
		if _, err := s.ReadLock("k").Acquire(s.Context()); !errors.Is(err, pawl.ErrClosed) || time.Since(start) != time.Millisecond {
			s.Errorf("got %v after %v, want ErrClosed after 1ms", err, time.Since(start))
		}
		synctest.Wait()
		wantFree(s.T, s.store, "k")
	})
}

// Requests and responses are delayed or fail at random, and the store loses its holders many times a second.
// Half of the callers want the whole key, with short deadlines, so that there are hand-overs and stand-ins.
func TestOneClientNeverExceedsAKeysCapacity(t *testing.T) {
	const capacity = 3
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			forgetful(t, func(s *forgetfulScene) {
				var mu sync.Mutex
				random := rand.New(rand.NewPCG(seed, 0))
				below := func(n int) int {
					mu.Lock()
					defer mu.Unlock()
					return random.IntN(n)
				}
				upTo := func(ms int) time.Duration { return time.Duration(1+below(1000*ms)) * time.Microsecond }

				disturb := func(context.Context, backendtest.Op) error {
					time.Sleep(upTo(1))
					switch n := below(100); {
					case n == 0:
						return errDown
					case n <= 10:
						time.Sleep(upTo(50))
					}
					return nil
				}
				s.backend.Before = disturb
				s.backend.After = disturb

				var used, grants atomic.Int32
				work := func(ctx context.Context, weight int) error {
					if ctx.Err() != nil {
						return nil
					}
					grants.Add(1)
					if n := used.Add(int32(weight)); n > capacity {
						s.Errorf("%d units are in use", n)
					}
					time.Sleep(upTo(30)) // it does not look at its context again
					used.Add(-int32(weight))
					return nil
				}

				var all sync.WaitGroup
				playing := after(s.T, 20*time.Second)
				for _, renewEvery := range []time.Duration{0, 0, 0, 0, 0, 0, -1, -1} {
					client := s.With(pawl.Options{RenewEvery: renewEvery})
					all.Go(func() {
						for ; playing.Err() == nil; time.Sleep(upTo(60)) {
							weight := min(1+below(capacity+1), capacity)
							lock := client.Weighted("k", weight, capacity)
							limit := after(s.T, upTo(500))
							switch below(4) {
							case 0:
								if l, err := lock.TryAcquire(playing); err == nil {
									// A hurried caller does not wait for work outside Do, so this work takes no time.
									if n := used.Load() + int32(weight); l.Valid() && n > capacity {
										s.Errorf("%d units are in use, with a try", n)
									}
									time.Sleep(upTo(30))
									_ = l.Release(playing)
								}
							case 1:
								_ = s.Multi(lock, s.Mutex("other")).Do(limit, func(ctx context.Context, _ pawl.MultiLease) error { return work(ctx, weight) })
							default:
								_ = lock.Do(limit, func(ctx context.Context, _ *pawl.Lease) error { return work(ctx, weight) })
							}
						}
					})
				}
				for ; playing.Err() == nil; time.Sleep(upTo(100)) {
					s.lose()
				}
				all.Wait()
				if grants.Load() < 100 {
					s.Errorf("got only %d grants", grants.Load())
				}
			})
		})
	}
}
