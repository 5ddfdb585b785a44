package drivertest

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// exclusion checks that at most one exclusive claim holds a key at a time.
func exclusion() []check {
	return []check{
		{"one_at_a_time", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			s.a.refuse(s.a.mutex(key)) // a second claim is blocked even if it comes from the same process
			held := s.b.refuse(s.b.mutex(key))
			if held.Holder.ID != a.Grant.Holder {
				s.Errorf("Holder.ID in the HeldError: got %q, want that of the grant, %q", held.Holder.ID, a.Grant.Holder)
			}
			if held.Left <= 0 || held.Left > a.Grant.TTL+s.prompt {
				s.Errorf("Left in the HeldError: got %v, want more than 0 and about %v at most", held.Left, a.Grant.TTL)
			}
			s.a.stillHolds(&a)
			s.a.drop(a.Claim)
			b := s.b.take(s.b.mutex(key))
			s.a.refuse(s.a.mutex(key))
			s.b.drop(b.Claim)
		}},
		{"whatever_the_capacity", func(s *stage) {
			key := s.key("k")
			for _, c := range []driver.Claim{s.a.mutex(key), s.a.claim(key, 5, 5), s.a.writer(key)} {
				a := s.a.take(c)
				for _, c := range []driver.Claim{s.b.mutex(key), s.b.claim(key, 3, 3), s.b.claim(key, 7, 7), s.b.writer(key)} {
					s.b.refuse(c)
				}
				s.a.drop(a.Claim)
			}
		}},
		{"contended", func(s *stage) {
			const clients, rounds = 8, 5
			for range rounds {
				var (
					key   = s.key("k")
					all   sync.WaitGroup
					wins  atomic.Int32
					start = make(chan struct{})
					won   = make(chan granted, clients)
				)
				for i := range clients {
					p := []*process{s.a, s.b}[i%2]
					all.Go(func() {
						<-start
						if h, err := p.try(p.mutex(key)); err == nil {
							wins.Add(1)
							won <- h
						}
					})
				}
				close(start)
				all.Wait()
				if n := wins.Load(); n != 1 {
					s.Fatalf("%d concurrent clients: got %d grants, want 1", clients, n)
				}
				s.b.drop((<-won).Claim)
			}
		}},
	}
}

// ownership checks that a request for one claim never affects another claim.
func ownership() []check {
	return []check{
		{"late_release", func(s *stage) {
			key := s.key("k")
			a := s.a.leave(s.a.mutex(key))
			b := s.b.takeBy(s.gone(a), s.b.mutex(key))
			s.lost(s.a.release(a.Claim), "Release of a claim that has ended, with another holder")
			s.b.stillHolds(&b)
			s.a.refuse(s.a.mutex(key))
		}},
		{"release_after_the_end", func(s *stage) {
			// Releasing an expired claim must report the loss, even if nobody has acquired the key
			// since: the holder was not protected until its release.
			wants := []driver.Claim{s.a.mutex(s.key("mutex"))}
			if s.traits.Counting {
				wants = append(wants, s.a.claim(s.key("share"), 1, 2))
			}
			for _, c := range wants {
				for _, keep := range []time.Duration{0, time.Hour} {
					a := s.a.leave(c)
					s.b.emptyBy(s.gone(a), c.Key)
					a.Keep = keep
					s.lost(s.a.release(a.Claim), "first Release of a claim that has ended")
					s.b.empty(c.Key)
					c.ID = s.a.mutex(c.Key).ID
				}
			}
		}},
		{"release_by_another", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			stranger := s.b.mutex(key)
			s.b.drop(stranger)
			stranger.Grant = a.Grant
			s.b.release(stranger) // may fail or succeed, but must not affect the real holder's claim
			s.a.stillHolds(&a)
			s.b.refuse(s.b.mutex(key))
		}},
		{"renew_by_another", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			stranger := granted{Claim: s.b.mutex(key)}
			stranger.Grant.Token = a.Grant.Token
			s.lost(s.b.renew(&stranger), "Renew with the holder's token and another ID")
			s.a.stillHolds(&a)
			s.b.refuse(s.b.mutex(key))
		}},
		{"renew_with_another_token", func(s *stage) {
			s.needs(s.traits.Fencing, "Fencing")
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			for _, token := range []uint64{a.Grant.Token - 1, a.Grant.Token + 1} {
				wrong := a
				wrong.Grant.Token = token
				s.lost(s.a.renew(&wrong), "Renew with the holder's ID and another token")
			}
			s.a.stillHolds(&a)
		}},
		{"released_twice", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			s.a.drop(a.Claim)
			b := s.b.take(s.b.mutex(key))
			s.a.release(a.Claim) // ErrLost or nil: a store need not remember the first release
			s.b.stillHolds(&b)
			s.a.refuse(s.a.mutex(key))
		}},
		{"closed_process", func(s *stage) {
			p, key := s.process("closed"), s.key("k")
			h := p.leave(p.mutex(key))
			if err := p.close(); err != nil {
				s.Errorf("Close: %v", err)
			}
			b := s.b.takeBy(s.gone(h), s.b.mutex(key))
			s.notBefore(b.answered, h.until(), s.ttl, "grant of a key whose holder has closed its client")
		}},
	}
}

// idempotence checks that an Acquire can be retried safely after a lost response.
func idempotence() []check {
	return []check{
		{"same_grant", func(s *stage) {
			for name, c := range map[string]driver.Claim{"mutex": s.a.mutex(s.key("m")), "reader": s.a.reader(s.key("r"))} {
				a := s.a.take(c)
				for range 3 {
					again := s.a.take(c)
					if g := again.Grant; g.Token != a.Grant.Token || g.Block != a.Grant.Block || g.Holder != a.Grant.Holder {
						s.Errorf("%s: repeated Acquire: got %+v, want %+v again", name, g, a.Grant)
					}
				}
				s.a.stillHolds(&a)
				s.a.drop(a.Claim)
				s.b.empty(c.Key)
			}
		}},
		// With package serve, a retry may arrive through a different server. A quorum may fail that
		// retry, because only the process that got the grant has its full state.
		{"from_another_process", func(s *stage) {
			a := s.a.take(s.a.mutex(s.key("m")))
			if again, err := s.b.try(a.Claim); err == nil && again.Grant.Token != a.Grant.Token {
				s.Errorf("repeated by another process: got token %d, want %d again", again.Grant.Token, a.Grant.Token)
			}
			s.a.stillHolds(&a)
		}},
		{"restarts_the_ttl", func(s *stage) {
			key := s.key("k")
			a := s.a.takeFor(s.ttl, s.a.mutex(key))
			s.sleep(s.ttl * 6 / 10)
			if again, err := s.a.try(a.Claim); s.inTime(a, err, "repeated Acquire") {
				b := s.b.takeBy(s.gone(again), s.b.mutex(key))
				s.notBefore(b.answered, again.until(), s.ttl, "end of a claim whose Acquire was repeated")
			}
		}},
		{"never_after_the_end", func(s *stage) {
			key := s.key("released")
			a := s.a.take(s.a.mutex(key))
			s.a.drop(a.Claim)
			for _, c := range []driver.Claim{a.Claim, queued(a.Claim)} {
				_, err := s.a.try(c)
				s.lost(err, "Acquire with an ID that was released")
			}
			s.b.empty(key)
			s.b.take(s.b.mutex(key))

			key = s.key("expired")
			a = s.a.leave(s.a.mutex(key))
			s.b.emptyBy(s.gone(a), key)
			_, err := s.a.try(a.Claim)
			s.lost(err, "Acquire with an ID that has expired")
			s.b.empty(key)
		}},
		{"in_queue", func(s *stage) {
			s.needs(s.traits.Fair, "Fair")
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			first, second := queued(s.b.mutex(key)), queued(s.b.mutex(key))
			s.b.refuse(first)
			s.b.refuse(second)
			if held := s.b.refuse(first); held.Place != 1 {
				s.Errorf("place of the first in the queue, asking again: got %d, want 1", held.Place)
			}
			if st := s.a.inspect(key, 10); st.Waiting != 2 {
				s.Errorf("two claims in the queue, one of them asked twice: got %d waiting, want 2", st.Waiting)
			}
			s.a.drop(a.Claim)
		}},
	}
}
