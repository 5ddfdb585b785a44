package recipetest

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl"
)

// downgrade: from writer to reader with nobody in between.
func downgrade() []check {
	return []check{
		{"no_writer_comes_between", func(s *stage) {
			s.renewed(func(c *pawl.Client, ttl time.Duration) error {
				key := s.key(ttl.String())
				w := s.acquire(c.WriteLock(key))
				granted := make(chan got, 1)
				s.start("writer", s.b.WriteLock(key), granted)
				token := w.Token().Number
				if err := w.Downgrade(s.ctx, c.ReadLock(key)); err != nil {
					s.Errorf("downgrade: %v", err)
				}
				if w.Token().Number != token {
					s.Errorf("token: got %d, want %d as before", w.Token().Number, token)
				}
				select {
				case g := <-granted:
					if w.Valid() {
						return fmt.Errorf("%s was granted while the key is read: %v", g.who, g.err)
					}
					granted <- g
				case <-time.After(2 * ttl): // it is renewed as a reader
				}
				err := w.Check(0)
				_ = w.Release(s.ctx)
				s.release(s.next(granted, "writer"))
				if err != nil {
					return fmt.Errorf("%w: %w", errStalled, err)
				}
				return nil
			})
		}},
		{"readers_come_in", func(s *stage) {
			key := s.key("k")
			w := s.acquire(s.a.WriteLock(key))
			granted := make(chan got, 2)
			s.start("reader", s.b.ReadLock(key), granted)
			s.waiting(key, 1)
			if err := w.Downgrade(s.ctx, s.a.ReadLock(key)); err != nil {
				s.Fatalf("downgrade: %v", err)
			}
			r := s.next(granted, "reader")
			s.refuse(s.b.WriteLock(key), "a writer among readers")
			s.release(w)
			s.refuse(s.b.WriteLock(key), "a writer beside a reader")
			s.release(r)
			s.empty(key)
		}},
		{"fewer_units", func(s *stage) {
			key := s.key("k")
			five := s.acquire(s.a.Weighted(key, 5, 6))
			s.refuse(s.b.Weighted(key, 3, 6), "three units where one is left")
			if err := five.Downgrade(s.ctx, s.a.Weighted(key, 3, 6)); err != nil {
				s.Fatalf("downgrade: %v", err)
			}
			three := s.acquire(s.b.Weighted(key, 3, 6))
			s.refuse(s.b.Weighted(key, 1, 6), "a unit where none is left")
			s.release(five)
			s.release(three)
		}},
	}
}
