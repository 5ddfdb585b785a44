package recipetest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// askRelease checks that a holder receives a release request, and keeps the lock until it releases it.
func askRelease() []check {
	return []check{
		{"the_holder_hears_who_and_why", func(s *stage) {
			lease := s.acquire(s.a.Mutex(s.key("k")))
			bystander := s.acquire(s.a.Mutex(s.key("other")))
			granted := make(chan got, 1)
			s.start("next", s.b.Mutex(s.key("k")), granted)
			if err := s.b.AskRelease(s.ctx, s.key("k"), "maintenance at noon"); err != nil {
				s.Fatalf("AskRelease: %v", err)
			}
			receive(s, lease.Revoked(), "the request")
			if n := lease.Notice(); n == nil || n.Force || n.By != "b" || n.Why != "maintenance at noon" || n.At.IsZero() {
				s.Errorf("notice: got %+v, want who, why and when", n)
			}
			if err := lease.Renew(s.ctx); err != nil {
				s.Errorf("a lease that was asked for: %v", err)
			}
			s.release(lease)
			s.release(s.next(granted, "next"))
			select {
			case <-bystander.Revoked():
				s.Errorf("another key: got a notice %+v", bystander.Notice())
			default:
			}
			s.release(bystander)
		}},
		{"all_holders_are_asked", func(s *stage) {
			if !s.traits.Counting {
				s.Skip("the store has one holder at a time")
			}
			x, y := s.acquire(s.a.ReadLock(s.key("k"))), s.acquire(s.b.ReadLock(s.key("k")))
			if err := s.b.AskRelease(s.ctx, s.key("k"), "a writer waits"); err != nil {
				s.Fatalf("AskRelease: %v", err)
			}
			receive(s, x.Revoked(), "the request to the first")
			receive(s, y.Revoked(), "the request to the second")
			s.release(x)
			s.release(y)
		}},
		{"nobody_to_ask_is_no_error", func(s *stage) {
			if err := s.a.AskRelease(s.ctx, s.key("k"), ""); err != nil {
				s.Errorf("a key that nobody holds: %v", err)
			}
			lease := s.acquire(s.a.Mutex(s.key("k")))
			if err := lease.Renew(s.ctx); err != nil || lease.Notice() != nil {
				s.Errorf("who came later: got %v and notice %+v, want none", err, lease.Notice())
			}
			s.release(lease)
		}},
	}
}

// forceRelease checks that a force-released holder loses the lock, and can't get it back by renewing.
func forceRelease() []check {
	return []check{
		{"it_sticks_and_the_next_holds_at_once", func(s *stage) {
			const ttl = 30 * time.Second
			patient := s.client(&pawl.Options{Label: "patient", TTL: ttl})
			lease := s.acquire(patient.Mutex(s.key("k")))
			granted := make(chan got, 1)
			s.start("next", s.b.Mutex(s.key("k")), granted)
			s.waiting(s.key("k"), 1)
			forced := time.Now()
			if err := s.b.ForceRelease(s.ctx, s.key("k"), lease.ID(), "it hangs"); err != nil {
				s.Fatalf("ForceRelease: %v", err)
			}
			next := s.next(granted, "next")
			if took := time.Since(forced); took > ttl/2 {
				s.Errorf("the next: after %v, want at once and not when the TTL of %v is over", took, ttl)
			}
			if next.Token().Number <= lease.Token().Number {
				s.Errorf("token of the next: got %d, want more than %d", next.Token().Number, lease.Token().Number)
			}
			for range 3 {
				s.wantForced(lease.Renew(s.ctx), "renewal")
			}
			s.wantForced(context.Cause(lease.Context(s.ctx)), "cause of the context's end")
			s.wantForced(lease.Release(s.ctx), "release")
			if err := next.Renew(s.ctx); err != nil {
				s.Errorf("the next, after all that: %v", err)
			}
			s.release(next)
		}},
		{"who_and_why_is_on_record", func(s *stage) {
			lease := s.acquire(s.a.Mutex(s.key("k")))
			if err := s.b.ForceRelease(s.ctx, s.key("k"), lease.ID(), "it hangs"); err != nil {
				s.Fatalf("ForceRelease: %v", err)
			}
			receive(s, lease.Context(s.ctx).Done(), "the end of the lease, without a call")
			st, err := s.a.Inspect(s.ctx, s.key("k"))
			if err != nil || len(st.Holders) != 0 || len(st.Notices) != 1 {
				s.Fatalf("got %+v, %v, want no holder and one notice", st, err)
			}
			if n := st.Notices[0]; !n.Force || n.By != "b" || n.Why != "it hangs" || n.At.IsZero() {
				s.Errorf("notice: got %+v, want who, why and when", n)
			}
			if err := s.b.ForceRelease(s.ctx, s.key("k"), lease.ID(), "again"); !errors.Is(err, pawl.ErrLost) {
				s.Errorf("forcing who holds no more: got %v, want ErrLost", err)
			}
		}},
	}
}

func (s *stage) wantForced(err error, what string) {
	s.Helper()
	var lost *pawl.LostError
	if !errors.As(err, &lost) || lost.Reason != "forced" || lost.Notice == nil || lost.Notice.By != "b" || lost.Notice.Why != "it hangs" {
		s.Errorf("%s: got %v, want forced by b, it hangs", what, err)
	}
}

// grace checks that Grace delays the next holder after a crash, but not after a release.
func grace() []check {
	return []check{
		{"after_a_crash_and_not_after_a_release", func(s *stage) {
			wait := s.ttl
			c, line := s.severable(&pawl.Options{Label: "crashes", Grace: wait})
			s.release(s.acquire(c.Mutex(s.key("k"))))
			lease, err := polltest.Value(s.ctx, s.grant, s.a.Mutex(s.key("k")).TryAcquire)
			if err != nil {
				s.Fatalf("after a clean release: %v", err)
			}
			s.release(lease)

			began := time.Now()
			lost := s.acquire(c.Mutex(s.key("k")))
			line.cut()
			receive(s, lost.Context(s.ctx).Done(), "the end of the lease")
			next := s.acquire(s.b.Mutex(s.key("k")))
			s.notBefore(time.Now(), began, shortTTL+wait, "the key of a process that crashed")
			s.notBefore(time.Now(), lost.Deadline(), wait, "the key, after the end of the lease")
			s.release(next)
		}},
	}
}

// maxHold checks that a lease ends after MaxHold even if its renewals succeed.
func maxHold() []check {
	return []check{
		{"ends_although_it_is_renewed", func(s *stage) {
			most := 2 * s.ttl
			c, _ := s.severable(&pawl.Options{Label: "long", TTL: shortTTL + most, RenewEvery: s.ttl / 4, MaxHold: most})
			began := time.Now()
			lease := s.acquire(c.Mutex(s.key("k")))
			s.sleeps()
			receive(s, lease.Context(s.ctx).Done(), "the end of the lease")
			s.notBefore(time.Now(), began, most, "the end of the lease")
			for what, err := range map[string]error{
				"cause of the context's end": context.Cause(lease.Context(s.ctx)), "renewal": lease.Renew(s.ctx), "check": lease.Check(0), "release": lease.Release(s.ctx),
			} {
				if lost := new(pawl.LostError); !errors.As(err, &lost) || lost.Reason != "max-hold" {
					s.Errorf("%s: got %v, want that it was held for too long", what, err)
				}
			}
			next := s.acquire(s.b.Mutex(s.key("k")))
			if next.Token().Number <= lease.Token().Number {
				s.Errorf("token of the next: got %d, want more than %d", next.Token().Number, lease.Token().Number)
			}
			s.release(next)
		}},
	}
}

// once checks that a job runs once per period, whether its process releases the lock or crashes.
func once() []check {
	return []check{
		{"one_of_many_runs", func(s *stage) {
			key := s.key("k")
			var runs atomic.Int32
			var doubt atomic.Bool // an attempt timed out
			var all sync.WaitGroup
			for i := range 8 {
				c := []*pawl.Client{s.a, s.b}[i%2]
				all.Go(func() {
					err := s.once(c.Once(key, 30*time.Second), func() { runs.Add(1) })
					if !s.virtual && polltest.Unanswered(err) {
						doubt.Store(true)
					} else if err != nil && !errors.Is(err, pawl.ErrHeld) {
						s.Errorf("got %v, want a run or none", err)
					}
				})
			}
			all.Wait()
			if runs.Load() == 0 && doubt.Load() { // the timed-out attempt may have been granted, and is being withdrawn
				polltest.UntilNil(s.T, "a run", func() error { return s.once(s.a.Once(key, 30*time.Second), func() { runs.Add(1) }) })
			}
			if n := runs.Load(); n != 1 {
				s.Errorf("got %d runs, want 1", n)
			}
		}},
		{"the_period_is_over_when_it_is", func(s *stage) {
			period := 2 * s.ttl
			began := time.Now()
			if err := s.grant(s.ctx, func() error { return s.once(s.a.Once(s.key("k"), periodtest.IntervalOn(s.traits, period)), func() {}) }); err != nil {
				s.Fatalf("the first: got %v, want a run", err)
			}
			s.sleeps()
			s.release(s.acquire(s.b.Once(s.key("k"), periodtest.IntervalOn(s.traits, period)).Lock())) // waits without a place in the queue
			s.notBefore(time.Now(), began, period, "the next")
		}},
		{"others_see_that_it_is_done", func(s *stage) {
			key := s.key("k")
			shows := func(done bool) func() bool {
				return func() bool {
					state, _ := s.b.Inspect(s.ctx, key)
					return len(state.Holders) == 1 && state.Holders[0].Held && state.Holders[0].Done == done
				}
			}
			lease := s.acquire(s.a.Once(key, 30*time.Second).Lock())
			polltest.Until(s.T, "a holder at work", shows(false))
			s.release(lease)
			polltest.Until(s.T, "a holder that is done", shows(true))
		}},
		{"an_unfinished_run_is_reported", func(s *stage) {
			key, every := s.key("k"), periodtest.IntervalOn(s.traits, s.ttl)
			lease := s.acquire(s.a.Once(key, every).Lock())
			time.Sleep(s.ttl)
			polltest.Until(s.T, "ErrOverrun", func() bool {
				_, err := s.b.Once(key, every).Do(s.ctx, func(context.Context, *pawl.Lease) error { return nil })
				return errors.Is(err, pawl.ErrOverrun)
			})
			s.release(lease)
		}},
		{"a_crash_uses_it_up", func(s *stage) {
			period := shortTTL
			c, line := s.severable(&pawl.Options{Label: "crashes"})
			s.available(c.Mutex(s.key("k")), 1) // connect before the single attempt
			began := time.Now()
			ran, err := s.mustRun(c.Once(s.key("k"), periodtest.IntervalOn(s.traits, period)), func(context.Context, *pawl.Lease) error {
				line.cut()
				return pawl.ErrRetry // the release never reaches the store
			})
			if !ran {
				s.Fatalf("the first: got %v, want a run", err)
			}
			s.release(s.acquire(s.b.Mutex(s.key("k"))))
			s.notBefore(time.Now(), began, period, "the next")
		}},
		{"a_retry_leaves_it_to_the_next", func(s *stage) {
			const period = 30 * time.Second
			for name, end := range map[string]func(*wire, *pawl.Lease) error{
				"released":    func(*wire, *pawl.Lease) error { return nil },
				"answer lost": func(line *wire, _ *pawl.Lease) error { line.mute.Store(true); return nil },
				"taken by force": func(_ *wire, lease *pawl.Lease) error {
					return s.b.ForceRelease(s.ctx, lease.Key(), lease.ID(), "it hangs")
				},
			} {
				c, line := s.severable(&pawl.Options{Label: name, TTL: 20 * time.Second})
				var held *pawl.Lease
				ran, err := s.mustRun(c.Once(s.key(name), period), func(_ context.Context, lease *pawl.Lease) error {
					held = lease
					return errors.Join(pawl.ErrRetry, end(line, lease))
				})
				if !ran || !errors.Is(err, pawl.ErrRetry) {
					s.Errorf("%s: got %v, %v, want a run that does not count", name, ran, err)
				}
				if ran && !s.virtual && polltest.Unanswered(err) {
					s.release(held)
				}
				if err := s.grant(s.ctx, func() error { return s.once(s.b.Once(s.key(name), period), func() {}) }); err != nil {
					s.Errorf("%s, the next: got %v, want a run", name, err)
				}
			}
		}},
		{"a_handle_has_one_lease_at_a_time", func(s *stage) {
			handle, err := polltest.Value(s.ctx, polltest.Answer, s.acquire(s.a.Mutex(s.key("k"))).Detach)
			if err != nil {
				s.Fatalf("detach: %v", err)
			}
			var lease *pawl.Lease
			polltest.UntilNil(s.T, "the first Resume", func() error {
				lease, err = s.b.Resume(s.ctx, handle)
				return err
			})
			second := func(ctx context.Context) (*pawl.Lease, error) { return s.a.Resume(ctx, handle) }
			if _, err := polltest.Value(s.ctx, polltest.Answer, second); !errors.Is(err, pawl.ErrHeld) {
				s.Errorf("the second Resume: got %v, want ErrHeld", err)
			}
			s.release(lease)
		}},
		{"minimum_hold", func(s *stage) {
			c, _ := s.severable(&pawl.Options{Label: "short", MinHold: shortTTL + s.ttl})
			began := time.Now()
			s.release(s.acquire(c.Mutex(s.key("k"))))
			s.release(s.acquire(s.b.Mutex(s.key("k"))))
			s.notBefore(time.Now(), began, shortTTL+s.ttl, "a key that was released")
		}},
	}
}
