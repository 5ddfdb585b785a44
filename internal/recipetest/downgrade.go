package recipetest

import "time"

// downgrade: from writer to reader with nobody in between.
func downgrade() []check {
	return []check{
		{"no_writer_comes_between", func(s *stage) {
			c, long := s.renewing()
			key := s.key("k")
			w := s.acquire(c.WriteLock(key))
			granted := make(chan got, 1)
			s.start("writer", s.b.WriteLock(key), granted)
			s.waiting(key, 1)
			token := w.Token().Number
			if err := w.Downgrade(s.ctx, c.ReadLock(key)); err != nil {
				s.Fatalf("downgrade: %v", err)
			}
			if w.Token().Number != token {
				s.Errorf("token: got %d, want %d as before", w.Token().Number, token)
			}
			select {
			case g := <-granted:
				s.Fatalf("the writer stopped waiting, with error %v; the reader has %v", g.err, w.Check(0))
			case <-time.After(long): // it is renewed as a reader
			}
			if err := w.Check(0); err != nil {
				s.Errorf("the reader: %v", err)
			}
			s.release(w)
			s.release(s.next(granted, "writer"))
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
