package recipetest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// multi checks that a Multi acquires all of its keys or none.
func multi() []check {
	return []check{
		{"opposite_orders_make_progress", func(s *stage) {
			x, y := s.key("x"), s.key("y")
			var inside, rounds atomic.Int32
			var all sync.WaitGroup
			for i, c := range []*pawl.Client{s.a, s.b, s.a, s.b} {
				m := c.Multi(c.Mutex(x), c.WriteLock(y))
				if i%2 == 1 {
					m = c.Multi(c.WriteLock(y), c.Mutex(x))
				}
				all.Go(func() {
					for range 5 {
						var held pawl.MultiLease
						err := m.Do(s.ctx, func(_ context.Context, leases pawl.MultiLease) error {
							held = leases
							if n := inside.Add(1); n > 1 {
								s.Errorf("%d hold both at a time", n)
							}
							rounds.Add(1)
							s.moved()
							inside.Add(-1)
							return nil
						})
						if held != nil {
							err = s.done(held, err)
						}
						if err != nil {
							s.Errorf("round: %v", err)
							return
						}
					}
				})
			}
			all.Wait()
			if n := rounds.Load(); n != 20 {
				s.Errorf("got %d rounds, want 20", n)
			}
			s.empty(x)
			s.empty(y)
		}},
		{"without_the_last_none_is_held", func(s *stage) {
			x, y := s.key("x"), s.key("y")
			held := s.acquire(s.b.Mutex(y))
			_, err := polltest.Value(s.ctx, s.answer, s.a.Multi(s.a.Mutex(y), s.a.Mutex(x)).TryAcquire)
			var e *pawl.Error
			if !errors.Is(err, pawl.ErrHeld) || !errors.As(err, &e) || e.Key != y {
				s.Errorf("got %v, want that %s is held", err, y)
			}
			s.empty(x)
			s.release(held)
			lease, err := s.a.Multi(s.a.Mutex(y), s.a.Mutex(x)).Acquire(s.ctx)
			if err != nil {
				s.Fatalf("acquire: %v", err)
			}
			if lease.Lease(y).Token().Number <= held.Token().Number {
				s.Errorf("token of y: got %d, want more than %d", lease.Lease(y).Token().Number, held.Token().Number)
			}
			s.release(lease)
		}},
		{"a_member_lost_ends_the_whole", func(s *stage) {
			x, y := s.key("x"), s.key("y")
			lease, err := s.a.Multi(s.a.Mutex(x), s.a.Mutex(y)).Acquire(s.ctx)
			if err != nil {
				s.Fatalf("acquire: %v", err)
			}
			if err := s.b.ForceRelease(s.ctx, y, lease.Lease(y).ID(), "it hangs"); err != nil {
				s.Fatalf("ForceRelease: %v", err)
			}
			receive(s, lease.Context(s.ctx).Done(), "the end of the whole")
			for _, err := range []error{context.Cause(lease.Context(s.ctx)), s.released(lease)} {
				s.wantForced(err, "the whole")
				var e *pawl.Error
				if !errors.As(err, &e) || e.Key != y {
					s.Errorf("got %v, want an error that names %s", err, y)
				}
			}
			s.empty(x)
		}},
		{"any_mix_of_kinds", func(s *stage) {
			if !s.traits.Counting {
				s.Skip("the store keeps exclusive claims only")
			}
			one := func(c *pawl.Client) pawl.MultiLease {
				lease, err := polltest.Value(s.ctx, s.grant, c.Multi(c.ReadLock(s.key("r")), c.Semaphore(s.key("s"), 2), c.Weighted(s.key("w"), 2, 4)).TryAcquire)
				if err != nil {
					s.Fatalf("acquire: %v", err)
				}
				return lease
			}
			first, second := one(s.a), one(s.b)
			if _, err := polltest.Value(s.ctx, s.answer, s.a.Multi(s.a.ReadLock(s.key("r")), s.a.Semaphore(s.key("s"), 2)).TryAcquire); !errors.Is(err, pawl.ErrHeld) {
				s.Errorf("a third permit of two: got %v, want ErrHeld", err)
			}
			for _, lease := range []pawl.MultiLease{first, second} {
				s.release(lease)
			}
			for _, key := range []string{"r", "s", "w"} {
				s.empty(s.key(key))
			}
		}},
	}
}

// reentrant checks that a nested acquire of the same lock shares the outer lease's claim.
func reentrant() []check {
	return []check{
		{"the_same_token_and_one_release", func(s *stage) {
			key := s.key("k")
			lock := s.a.Mutex(key).Reentrant()
			outer := s.acquire(lock)
			inner, err := lock.Acquire(outer.Context(s.ctx))
			if err != nil {
				s.Fatalf("acquire within it: %v", err)
			}
			if inner.Token().Number != outer.Token().Number {
				s.Errorf("token: got %d, want %d as outside", inner.Token().Number, outer.Token().Number)
			}
			s.release(inner)
			s.refuse(s.b.Mutex(key), "another, after the inner release")
			if err := outer.Renew(s.ctx); err != nil {
				s.Errorf("renewal of the outer, after the inner release: %v", err)
			}
			if _, err := s.a.Mutex(key).Acquire(outer.Context(s.ctx)); !errors.Is(err, pawl.ErrDeadlock) {
				s.Errorf("without being asked for: got %v, want ErrDeadlock", err)
			}
			s.release(outer)
			s.release(s.acquire(s.b.Mutex(key)))
			s.empty(key)
		}},
	}
}
