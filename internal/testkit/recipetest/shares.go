package recipetest

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// semaphore checks that permits are counted correctly, and that a crashed holder's permit becomes
// free.
func semaphore() []check {
	return []check{
		{"a_crash_gives_the_permit_back", func(s *stage) {
			c, line := s.severable(&pawl.Options{Label: "crashes"})
			lives := s.acquire(s.a.Semaphore(s.key("k"), 2))
			began := time.Now()
			s.acquire(c.Semaphore(s.key("k"), 2))
			line.cut()
			s.refuse(s.b.Semaphore(s.key("k"), 2), "a third permit of two")
			next := s.acquire(s.b.Semaphore(s.key("k"), 2))
			s.notBefore(time.Now(), began, shortTTL, "the permit of a process that crashed")
			if err := lives.Renew(s.ctx); err != nil {
				s.Errorf("the permit of one that lives: %v", err)
			}
			s.release(lives)
			s.release(next)
		}},
		{"no_more_than_n_at_a_time", func(s *stage) {
			const n, workers, rounds = 3, 8, 4
			var inside, most atomic.Int32
			var all sync.WaitGroup
			for i := range workers {
				sem := []*pawl.Client{s.a, s.b}[i%2].Semaphore(s.key("k"), n)
				all.Go(func() {
					for range rounds {
						lease, err := sem.Acquire(s.ctx)
						if err != nil {
							s.Errorf("acquire: %v", err)
							return
						}
						now := inside.Add(1)
						for old := most.Load(); now > old && !most.CompareAndSwap(old, now); old = most.Load() {
						}
						time.Sleep(2 * time.Millisecond)
						inside.Add(-1)
						s.release(lease)
					}
				})
			}
			all.Wait()
			if m := most.Load(); m > n {
				s.Errorf("%d held at a time, want %d at most", m, n)
			}
			var leases []*pawl.Lease
			for range n {
				leases = append(leases, s.acquire(s.a.Semaphore(s.key("k"), n)))
			}
			s.refuse(s.b.Semaphore(s.key("k"), n), "one permit more than there are")
			for _, lease := range leases {
				s.release(lease)
			}
			s.empty(s.key("k"))
		}},
		{"free_permits_are_counted", func(s *stage) {
			const n, held = 130, 110 // more than Inspect returns
			// Acquire the permits sequentially and renew them rarely, because counting them needs no
			// load.
			sem := s.client(&pawl.Options{Label: "many", TTL: 30 * time.Second}).Semaphore(s.key("k"), n)
			leases := make([]*pawl.Lease, held)
			for i := range leases {
				leases[i] = s.acquire(sem)
			}
			s.available(s.b.Semaphore(s.key("k"), n), n-held)
			s.available(s.b.Mutex(s.key("k")), 0)
			for _, lease := range leases {
				s.release(lease)
			}
			s.available(s.b.Semaphore(s.key("k"), n), n)
			s.available(s.b.Mutex(s.key("k")), 1)
		}},
		{"releasing_twice_makes_no_permit", func(s *stage) {
			sem := s.a.Semaphore(s.key("k"), 2)
			once := s.acquire(sem)
			s.release(once)
			s.release(once)
			s.release(once)
			x, y := s.acquire(sem), s.acquire(s.b.Semaphore(s.key("k"), 2))
			s.refuse(sem, "a third permit of two")
			s.release(once)
			s.refuse(sem, "a third permit of two")
			s.release(x)
			s.release(y)
		}},
		{"each_permit_has_its_token", func(s *stage) {
			sem := s.a.Semaphore(s.key("k"), 2)
			x, y := s.acquire(sem), s.acquire(sem)
			if x.Token().Number == 0 || y.Token().Number <= x.Token().Number {
				s.Errorf("tokens: got %d, then %d, want them to rise", x.Token().Number, y.Token().Number)
			}
			s.release(x)
			s.release(y)
		}},
	}
}

// readersAndWriters: any number of readers or one writer, and neither passes the other.
func readersAndWriters() []check {
	return []check{
		{"neither_starves", func(s *stage) {
			if !s.traits.Fair {
				s.Skip("the store has no order of arrival")
			}
			read, write := s.a.ReadLock(s.key("k")), s.b.WriteLock(s.key("k"))
			first := s.acquire(read)
			granted := make(chan got, 5)
			s.start("writer", write, granted)
			s.waiting(s.key("k"), 1)
			s.start("reader", read, granted)
			s.waiting(s.key("k"), 2)
			s.start("second writer", s.a.WriteLock(s.key("k")), granted) // on the other client, or the first writer would hand over to it
			s.waiting(s.key("k"), 3)
			s.refuse(read, "a reader while a writer waits")
			s.release(first)
			s.release(s.next(granted, "writer"))
			s.release(s.next(granted, "reader"))
			s.release(s.next(granted, "second writer"))
			s.empty(s.key("k"))
		}},
		{"a_release_is_of_ones_own_hold", func(s *stage) {
			read := s.acquire(s.b.ReadLock(s.key("k")))
			s.release(read)
			write := s.acquire(s.a.WriteLock(s.key("k")))
			s.release(read)
			s.refuse(s.b.ReadLock(s.key("k")), "a reader beside a writer")
			if err := write.Renew(s.ctx); err != nil {
				s.Errorf("a writer, after a reader has released twice: %v", err)
			}
			s.release(write)
		}},
		{"many_readers_are_renewed", func(s *stage) {
			c, long := s.renewing()
			key := s.key("k")
			var readers []*pawl.Lease
			for range 20 {
				readers = append(readers, s.acquire(c.ReadLock(key)))
			}
			for end := time.Now().Add(long); time.Now().Before(end); time.Sleep(long / 20) {
				s.refuse(s.b.WriteLock(key), "a writer among readers")
			}
			for _, r := range readers {
				if err := r.Check(0); err != nil {
					s.Errorf("a reader: %v", err)
				}
				s.release(r)
			}
			s.empty(key)
		}},
		{"a_reader_renews_nobody_else", func(s *stage) {
			c, line := s.severable(&pawl.Options{Label: "crashes"})
			s.acquire(c.ReadLock(s.key("k")))
			line.cut()
			lives := s.acquire(s.a.ReadLock(s.key("k")))
			s.refuse(s.b.WriteLock(s.key("k")), "a writer among readers")
			time.Sleep(shortTTL)
			polltest.Until(s.T, "the end of the reader that crashed", func() bool {
				s.refuse(s.b.WriteLock(s.key("k")), "a writer beside a reader") // on ZooKeeper, an attempt removes expired claims
				st, err := s.b.Inspect(s.ctx, s.key("k"))
				return err == nil && len(st.Holders) == 1
			})
			s.release(lives)
			s.release(s.acquire(s.b.WriteLock(s.key("k"))))
		}},
	}
}

// weighted checks claims of different weights on one key.
func weighted() []check {
	return []check{
		{"as_many_units_as_there_are", func(s *stage) {
			three := s.acquire(s.a.Weighted(s.key("k"), 3, 4))
			s.refuse(s.b.Weighted(s.key("k"), 2, 4), "two units where one is left")
			one := s.acquire(s.b.Weighted(s.key("k"), 1, 4))
			s.refuse(s.b.Weighted(s.key("k"), 1, 4), "a unit where none is left")
			s.refuse(s.b.Weighted(s.key("k"), 4, 4), "all units where none is left")
			s.release(three)
			s.release(s.acquire(s.b.Weighted(s.key("k"), 3, 4)))
			s.release(one)
			s.release(s.acquire(s.b.Weighted(s.key("k"), 4, 4)))
		}},
		{"the_small_do_not_overtake", func(s *stage) {
			if !s.traits.Fair {
				s.Skip("the store has no order of arrival")
			}
			first := s.acquire(s.a.Weighted(s.key("k"), 2, 4))
			granted := make(chan got, 2)
			s.start("large", s.b.Weighted(s.key("k"), 3, 4), granted)
			s.waiting(s.key("k"), 1)
			s.refuse(s.a.Weighted(s.key("k"), 1, 4), "a small one that would overtake")
			s.release(first)
			s.release(s.next(granted, "large"))
		}},
		{"what_no_key_has_is_refused_at_once", func(s *stage) {
			for _, w := range []struct{ weight, capacity int }{{0, 4}, {-1, 4}, {5, 4}, {1, 0}, {1, -1}} {
				_, err := s.a.Weighted(s.key("k"), w.weight, w.capacity).Acquire(s.ctx)
				var field *pawl.FieldError
				if !errors.Is(err, pawl.ErrInvalid) || !errors.As(err, &field) {
					s.Errorf("%d of %d: got %v, want a *FieldError", w.weight, w.capacity, err)
				}
			}
			s.empty(s.key("k"))
		}},
	}
}
