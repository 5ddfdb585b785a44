package drivertest

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
)

// fairness checks that no claim passes an earlier waiter that it would delay. Shares that fit
// together may be granted in any order.
func fairness() []check {
	fair := func(f func(*stage)) func(*stage) {
		return func(s *stage) {
			s.needs(s.traits.Fair, "Fair")
			f(s)
		}
	}
	return []check{
		{"in_order", fair(func(s *stage) { s.inTurn(inOrder) })},
		{"place_in_queue", fair(func(s *stage) {
			key := s.key("k")
			s.a.take(s.a.mutex(key))
			line := []driver.Claim{queued(s.b.mutex(key)), queued(s.a.mutex(key)), queued(s.b.reader(key))}
			for range 2 { // a repeated request must not change the places
				for i, c := range line {
					if held := s.b.refuse(c); held.Place != i+1 {
						s.Errorf("place of waiter %d in the queue: got %d", i+1, held.Place)
					}
				}
			}
			if held := s.a.refuse(s.a.mutex(key)); held.Place != 0 {
				s.Errorf("place of a claim that does not queue: got %d, want 0", held.Place)
			}
		})},
		{"readers_behind_a_writer", fair(func(s *stage) { s.inTurn(writerFirst) })},
		{"small_behind_large", fair(func(s *stage) {
			s.needs(s.traits.Counting, "Counting")
			s.inTurn(largeFirst)
		})},
		{"the_dead_are_passed", fair(func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			for range 20 { // dead waiters must expire concurrently: all within one TTL, plus the store's latency
				s.a.abandon(s.a.mutex(key))
			}
			came := time.Now()
			next := queued(s.b.mutex(key))
			s.b.refuse(next)
			s.a.drop(a.Claim)
			s.b.takeBy(came.Add(s.ttl+s.prompt), next)
		})},
		{"a_place_lasts_its_ttl", fair(func(s *stage) {
			key := s.key("k")
			s.a.take(s.a.mutex(key))
			s.a.abandon(s.a.mutex(key))
			s.by(s.soon().Add(s.ttl), "the end of a claim that waits and does not ask again", func() bool {
				return s.b.inspect(key, 10).Waiting == 0
			})
		})},
	}
}

// turn is how long the first waiter is sure to keep its place after the key becomes available. A
// store may skip a waiter that takes more than a second to respond.
const turn = 400 * time.Millisecond

// inTurn runs play, and fails the check if play reports that a waiter was overtaken. play must
// release each lock with makeRoom, which starts the next waiter's turn. Overtaking is tolerated
// once that turn is over, as can happen if the test pauses.
func (s *stage) inTurn(play func(s *stage, key string, makeRoom func(*process, granted)) error) {
	s.Helper()
	var began time.Time // when the current turn began
	err := play(s, s.key("k"), func(p *process, h granted) {
		began = time.Now()
		p.drop(h.Claim)
	})
	switch {
	case err == nil:
	case began.IsZero() || time.Since(began) < turn:
		s.Error(err)
	default:
		s.Logf("the first waiter took %v, so the store may skip it: %v", time.Since(began), err)
	}
}

// overtakes tries to acquire c, which earlier claims should block, and returns an error if it is
// granted.
func (p *process) overtakes(c driver.Claim) error {
	if h, err := p.try(c); err == nil {
		return fmt.Errorf("%d of %d of %q: got %+v ahead of an earlier claim, want ErrHeld", c.Weight, c.Capacity, c.Key, h.Grant)
	}
	return nil
}

func inOrder(s *stage, key string, makeRoom func(*process, granted)) error {
	holder := s.a.take(s.a.mutex(key))
	first, second, third := queued(s.b.mutex(key)), queued(s.a.mutex(key)), queued(s.b.mutex(key))
	s.b.refuse(first)
	s.a.refuse(second)
	s.b.refuse(third)
	makeRoom(s.a, holder)
	for i, c := range []driver.Claim{first, second} {
		for _, late := range [][]driver.Claim{{second, third, s.a.mutex(key), queued(s.b.mutex(key))}, {third, s.a.mutex(key)}}[i] {
			if err := s.b.overtakes(late); err != nil {
				return err
			}
		}
		h, err := s.b.try(c)
		if err != nil {
			return fmt.Errorf("number %d in the queue, with nobody ahead: %w", i+1, err)
		}
		makeRoom(s.b, h)
	}
	return nil
}

// writerFirst checks that later readers don't starve a waiting writer.
func writerFirst(s *stage, key string, makeRoom func(*process, granted)) error {
	r := s.a.take(s.a.reader(key))
	w, late := queued(s.b.writer(key)), queued(s.a.reader(key))
	s.b.refuse(w)
	if err := s.a.overtakes(s.a.reader(key)); err != nil {
		return err
	}
	if err := s.a.overtakes(late); err != nil {
		return err
	}
	makeRoom(s.a, r)
	if err := s.a.overtakes(late); err != nil {
		return err
	}
	held, err := s.b.try(w)
	if err != nil {
		return fmt.Errorf("writer, the next in the queue: %w", err)
	}
	makeRoom(s.b, held)
	if _, err := s.a.try(late); err != nil {
		return fmt.Errorf("reader, the next in the queue: %w", err)
	}
	return nil
}

// largeFirst checks that a small claim does not overtake a larger one that is waiting for enough
// free units.
func largeFirst(s *stage, key string, makeRoom func(*process, granted)) error {
	h := s.a.take(s.a.claim(key, 2, 3))
	large := queued(s.b.claim(key, 2, 3))
	s.b.refuse(large)
	if err := s.a.overtakes(s.a.claim(key, 1, 3)); err != nil {
		return err
	}
	makeRoom(s.a, h)
	if _, err := s.b.try(large); err != nil {
		return fmt.Errorf("large share, the next in the queue: %w", err)
	}
	if _, err := s.a.try(s.a.claim(key, 1, 3)); err != nil {
		return fmt.Errorf("small share, with nobody ahead: %w", err)
	}
	return nil
}
