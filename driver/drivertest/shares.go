package drivertest

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// readerWriter checks that a key admits any number of readers, or one writer.
func readerWriter() []check {
	return []check{
		{"readers_share", func(s *stage) {
			key := s.key("k")
			first, second := s.a.take(s.a.reader(key)), s.b.take(s.b.reader(key))
			third := s.a.take(s.a.reader(key))
			s.b.refuse(s.b.writer(key))
			s.b.refuse(s.b.mutex(key))
			s.a.drop(first.Claim)
			s.b.drop(second.Claim)
			s.b.refuse(s.b.writer(key))
			s.a.drop(third.Claim)
			s.b.take(s.b.writer(key))
		}},
		{"writer_alone", func(s *stage) {
			s.a.take(s.a.reader(s.key("probe"))) // skips the check if the store has no shared locks
			key := s.key("k")
			w := s.a.take(s.a.writer(key))
			s.a.refuse(s.a.reader(key))
			s.b.refuse(s.b.reader(key))
			s.b.refuse(s.b.claim(key, 1, 2))
			for _, p := range []*process{s.a, s.b} {
				p.release(p.reader(key)) // this claim was never granted; the result does not matter
			}
			s.a.stillHolds(&w)
			s.b.refuse(s.b.reader(key))
			s.a.drop(w.Claim)
			s.b.take(s.b.reader(key))
		}},
		{"a_repeat_changes_no_weight", func(s *stage) {
			key := s.key("k")
			r := s.a.take(s.a.reader(key)).Claim
			r.Weight = driver.Unlimited
			s.a.try(r) // may return the same grant or an error, but must not upgrade the reader
			s.b.drop(s.b.take(s.b.reader(key)).Claim)
			s.a.drop(r)
			w := s.a.take(s.a.writer(key)).Claim
			w.Weight = 1
			s.a.try(w)
			s.b.refuse(s.b.reader(key))
		}},
		{"released_twice", func(s *stage) {
			key := s.key("k")
			first, second := s.a.take(s.a.reader(key)), s.b.take(s.b.reader(key))
			s.a.drop(first.Claim)
			s.a.release(first.Claim)
			s.a.release(first.Claim)
			s.a.refuse(s.a.writer(key))
			s.b.stillHolds(&second)
		}},
		{"each_renews_its_own", func(s *stage) {
			key := s.key("k")
			dead := s.a.leave(s.a.reader(key))
			alive := s.b.take(s.b.reader(key))
			s.by(s.gone(dead), "the end of a reader that does not renew, beside one that does", func() bool {
				s.b.stillHolds(&alive)
				return len(s.b.inspect(key, 10).Holders) <= 1
			})
			s.lost(s.a.renew(&dead), "Renew of a reader that has ended")
			s.b.refuse(s.b.writer(key))
			s.b.drop(alive.Claim)
			s.b.take(s.b.writer(key))
		}},
		{"each_lasts_its_own_ttl", func(s *stage) {
			key := s.key("k")
			long := s.a.takeFor(4*s.ttl, s.a.reader(key))
			short := s.b.takeFor(s.ttl, s.b.reader(key))
			w := s.b.takeBy(s.gone(short).Add(long.Grant.TTL), s.b.writer(key))
			s.notBefore(w.answered, long.until(), 4*s.ttl, "grant to a writer before the last reader's end")
		}},
	}
}

// counting checks that the holders of a key never take more units than its capacity.
func counting() []check {
	return []check{
		{"or_refused", func(s *stage) {
			if s.traits.Counting {
				return // the remaining checks cover backends with the Counting trait
			}
			if _, err := s.a.try(s.a.claim(s.key("k"), 1, 2)); err == nil {
				s.Errorf("Acquire of 1 of 2 where shares are not counted: got a grant, want ErrUnsupported")
			}
		}},
		{"no_more_than_the_capacity", func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			key := s.key("k")
			var held []granted
			for i := range 3 {
				p := []*process{s.a, s.b}[i%2]
				held = append(held, p.take(p.claim(key, 1, 3)))
			}
			s.b.refuse(s.b.claim(key, 1, 3))
			s.b.refuse(s.b.mutex(key))
			for range 2 { // releasing a claim that was never granted must not free a unit
				s.b.release(s.b.claim(key, 1, 3))
			}
			s.b.refuse(s.b.claim(key, 1, 3))
			for range 3 { // releasing a claim repeatedly must free only one unit
				s.a.release(held[0].Claim)
			}
			s.b.take(s.b.claim(key, 1, 3))
			s.b.refuse(s.b.claim(key, 1, 3))
		}},
		{"weights", func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			key := s.key("k")
			three := s.a.take(s.a.claim(key, 3, 5))
			s.b.refuse(s.b.claim(key, 3, 5))
			two := s.b.take(s.b.claim(key, 2, 5))
			s.a.refuse(s.a.claim(key, 1, 5))
			s.a.drop(three.Claim)
			s.a.refuse(s.a.claim(key, 4, 5))
			s.a.take(s.a.claim(key, 3, 5))
			s.b.drop(two.Claim)
		}},
		{"the_claims_own_capacity", func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			key := s.key("k")
			s.a.take(s.a.claim(key, 2, 5))
			s.b.refuse(s.b.claim(key, 1, 2))
			s.b.take(s.b.claim(key, 1, 3))
			s.b.take(s.b.reader(key))
		}},
		{"expired_units_come_back", func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			key := s.key("k")
			s.a.take(s.a.claim(key, 1, 2))
			short := s.a.takeFor(s.ttl, s.a.claim(key, 1, 2))
			b := s.b.takeBy(s.gone(short), s.b.claim(key, 1, 2))
			s.notBefore(b.answered, short.until(), s.ttl, "grant of a unit whose holder does not renew")
			s.b.refuse(s.b.claim(key, 1, 2))
		}},
		{"contended", func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			const clients, units = 12, 4
			var (
				key   = s.key("k")
				began = time.Now()
				all   sync.WaitGroup
				wins  atomic.Int32
			)
			for i := range clients {
				p := []*process{s.a, s.b}[i%2]
				all.Go(func() {
					c := p.claim(key, 1, units)
					if _, err := p.try(c); err == nil {
						wins.Add(1)
					} else if !errors.Is(err, driver.ErrHeld) {
						p.release(c) // the outcome is unknown, so withdraw the claim
					}
				})
			}
			all.Wait()
			// A backend may keep the strict order of arrival, so an attempt behind a slow one may
			// fail although units are free.
			n := int(wins.Load())
			if n > units || n < units && time.Since(began) <= time.Second {
				s.Fatalf("%d concurrent clients for %d units: got %d grants", clients, units, n)
			}
			for range units - n {
				s.b.takeBy(s.soon(), s.b.claim(key, 1, units))
			}
			s.b.refuse(s.b.claim(key, 1, units))
		}},
	}
}
