package drivertest

import (
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// expiry checks that a claim that is not renewed expires after its TTL, and not before.
func expiry() []check {
	return []check{
		{"after_the_ttl", func(s *stage) {
			key := s.key("k")
			a := s.a.takeFor(s.ttl, s.a.mutex(key))
			b := s.b.takeBy(s.gone(a), s.b.mutex(key))
			s.notBefore(b.answered, a.until(), s.ttl, "grant of a key whose holder does not renew")
			s.lost(s.a.renew(&a), "Renew of an expired claim")
			s.b.stillHolds(&b)
		}},
		{"with_nobody_looking", func(s *stage) {
			key := s.key("k")
			a := s.a.takeFor(s.ttl, s.a.mutex(key))
			s.b.emptyBy(s.gone(a), key)
			s.notBefore(time.Now(), a.until(), s.ttl, "end of a claim, as Inspect tells it")
			s.b.take(s.b.mutex(key))
		}},
		{"each_by_itself", func(s *stage) {
			long := s.a.take(s.a.mutex(s.key("long")))
			short := s.a.takeFor(s.ttl, s.a.mutex(s.key("short")))
			s.b.takeBy(s.gone(short), s.b.mutex(short.Key))
			s.b.refuse(s.b.mutex(long.Key))
			s.a.stillHolds(&long)
		}},
	}
}

// renewal checks that a timely renewal keeps a claim, and that a late one never revives an expired
// claim.
func renewal() []check {
	return []check{
		{"keeps", func(s *stage) {
			key := s.key("k")
			a := s.a.leave(s.a.mutex(key))
			token := a.Grant.Token
			for range 8 {
				s.sleep(s.ttl / 3)
				if b, err := s.b.try(s.b.mutex(key)); err == nil {
					s.notBefore(b.answered, a.until(), s.ttl, "grant of a key whose holder renews")
					return
				}
				if err := s.a.renew(&a); !s.inTime(a, err, "Renew") {
					return
				}
				if a.Grant.Token != token {
					s.Errorf("token after Renew: got %d, want %d as before", a.Grant.Token, token)
				}
				s.sound(a)
			}
		}},
		{"restarts_the_ttl", func(s *stage) {
			key := s.key("k")
			a := s.a.leave(s.a.mutex(key))
			b := s.b.takeBy(s.gone(a), s.b.mutex(key))
			s.notBefore(b.answered, a.until(), s.ttl, "end of a claim that was renewed with a shorter TTL")
		}},
		{"with_a_longer_ttl", func(s *stage) {
			key := s.key("k")
			a := s.a.takeFor(s.ttl, s.a.mutex(key))
			a.TTL = 3 * s.ttl
			if err := s.a.renew(&a); s.inTime(a, err, "Renew") {
				b := s.b.takeBy(s.gone(a), s.b.mutex(key))
				s.notBefore(b.answered, a.until(), 3*s.ttl, "end of a claim that was renewed with a longer TTL")
			}
		}},
		// A backend may batch several requests into one write. It must not count a claim's TTL from
		// a time before that claim's own request was sent.
		{"of_many_in_one_process", func(s *stage) {
			const readers = 12
			s.a.drop(s.a.take(s.a.reader(s.key("probe"))).Claim)
			var all sync.WaitGroup
			for i := range time.Duration(readers) {
				all.Go(func() {
					s.store.Sleep(i * s.ttl / readers)
					s.a.renewLate(s.a.reader(s.key("k")))
				})
			}
			all.Wait()
		}},
		{"never_resurrects", func(s *stage) {
			expired, released, followed := s.key("expired"), s.key("released"), s.key("followed")
			a := s.a.leave(s.a.mutex(expired))
			s.b.emptyBy(s.gone(a), expired)
			s.lost(s.a.renew(&a), "Renew of an expired claim, the key free")
			s.b.empty(expired)
			s.b.take(s.b.mutex(expired))

			a = s.a.take(s.a.mutex(released))
			s.a.drop(a.Claim)
			s.lost(s.a.renew(&a), "Renew of a released claim")
			s.b.empty(released)
			s.b.take(s.b.mutex(released))

			a = s.a.leave(s.a.mutex(followed))
			b := s.b.takeBy(s.gone(a), s.b.mutex(followed))
			s.b.drop(b.Claim)
			s.lost(s.a.renew(&a), "Renew of an expired claim, the key held and free again since")
			s.b.empty(followed)
		}},
		{"never_grants", func(s *stage) {
			key := s.key("unknown")
			stranger := granted{Claim: s.a.mutex(key)}
			s.lost(s.a.renew(&stranger), "Renew of a claim that was never sent")
			stranger.Grant.Token = 7
			s.lost(s.a.renew(&stranger), "Renew with a token that was never granted")
			s.b.empty(key)
			s.b.take(s.b.mutex(key))

			key = s.key("waiting")
			a := s.a.take(s.a.mutex(key))
			waiting := granted{Claim: queued(s.b.mutex(key))}
			s.b.refuse(waiting.Claim)
			s.lost(s.b.renew(&waiting), "Renew of a claim that waits")
			s.a.stillHolds(&a)
			s.a.drop(a.Claim)
			s.lost(s.b.renew(&waiting), "Renew of the next in the queue")
			s.b.take(waiting.Claim)
		}},
	}
}

// renewLate acquires c, and renews it a few times, each time when a quarter of its TTL is left.
func (p *process) renewLate(c driver.Claim) {
	s := p.stage
	h, err := p.try(lasting(s.ttl, c))
	if err != nil {
		// A store may return ErrHeld to a reader while an earlier reader's Acquire is still in flight.
		if !errors.Is(err, driver.ErrHeld) && !excused(err, h.sent, s.ttl) {
			s.Errorf("Acquire of %q among readers: got %v, want a grant", c.Key, err)
		}
		return
	}
	for range 3 {
		s.store.Sleep(max(0, time.Until(h.sent.Add(s.ttl*3/4))))
		if err := p.renew(&h); !s.inTime(h, err, "Renew") {
			return
		}
	}
}

// keep checks that a release with a Keep leaves the key locked for that duration.
func keep() []check {
	goesOn := func(take func(*process, driver.Claim) granted, recipe func(*process, string) driver.Claim) func(*stage) {
		return func(s *stage) {
			key, keep := s.key("k"), 3*s.ttl
			a := take(s.a, recipe(s.a, key))
			a.Keep = keep
			sent := time.Now()
			if !s.inTime(a, s.a.release(a.Claim), "Release with a Keep") || over(a.sent, a.Grant.TTL) {
				return // the claim may have expired before its release
			}
			answered := time.Now()
			a.Keep = 0
			s.lost(s.a.renew(&a), "Renew after a Release with Keep")
			_, err := s.a.try(a.Claim)
			s.lost(err, "Acquire after a Release with Keep")
			s.a.release(a.Claim) // a second release returns nil or ErrLost, and has no effect
			b := s.b.takeBy(answered.Add(keep+s.prompt), s.b.writer(key))
			s.notBefore(b.answered, sent.Add(keep), keep, "end of a claim released with a Keep")
		}
	}
	long := (*process).take
	short := func(p *process, c driver.Claim) granted { return p.takeFor(p.stage.ttl, c) }
	return []check{
		{"shorter_than_the_ttl", goesOn(long, (*process).mutex)},
		{"longer_than_the_ttl", goesOn(short, (*process).mutex)},
		{"of_a_share", goesOn(long, (*process).reader)},
		{"of_a_share_beyond_its_ttl", goesOn(short, (*process).reader)},
		{"wakes_at_its_end", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			w := s.b.wait(queued(s.b.mutex(key)))
			a.Keep = s.ttl
			sent := time.Now()
			s.a.drop(a.Claim)
			b := w.by(s.soon().Add(s.ttl))
			s.notBefore(b.answered, sent.Add(s.ttl), s.ttl, "grant to a waiter while the claim ahead was kept")
		}},
		{"not_in_queue", func(s *stage) {
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			waiting := queued(s.b.mutex(key))
			s.b.refuse(waiting)
			waiting.Keep = s.long
			s.b.drop(waiting)
			s.a.drop(a.Claim)
			s.b.empty(key)
			s.a.take(s.a.mutex(key))
		}},
	}
}
