package drivertest

// durability checks that grants survive a crash of their holder and, if the backend has the Durable
// trait, a crash of the store. It also checks what waiters do if the store loses a grant.
func durability() []check {
	crash := func(s *stage) {
		if s.traits.Durable && s.store.Crash != nil {
			s.store.Crash()
		}
	}
	return []check{
		{"holder_survives", func(s *stage) {
			s.needs(s.traits.Durable, "Durable")
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			crash(s)
			held := s.process("new").refuse(s.b.mutex(key))
			if held.Holder.ID != a.Grant.Holder {
				s.Errorf("holder after a crash: got %q, want %q", held.Holder.ID, a.Grant.Holder)
			}
			s.a.stillHolds(&a)
			s.a.drop(a.Claim)
		}},
		{"release_survives", func(s *stage) {
			s.needs(s.traits.Durable, "Durable")
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			s.a.drop(a.Claim)
			crash(s)
			p := s.process("new")
			p.empty(key)
			p.take(p.mutex(key))
		}},
		{"waiter_holds_back_after_a_loss", func(s *stage) {
			s.needs(s.store.Forget != nil, "Forget")
			key := s.key("k")
			s.a.take(s.a.mutex(key))
			waiter := queued(s.b.mutex(key))
			s.b.refuse(waiter)

			s.store.Forget(key)
			if _, err := s.b.try(waiter); err == nil { // it may fail, as on NATS, which has lost its bucket too
				s.Fatalf("Acquire of %q by a waiter, after the store lost the holder's record: got a grant", key)
			}
			s.b.refuse(waiter)
			newcomer := s.process("new")
			newcomer.refuse(newcomer.mutex(key))
		}},
		{"tokens_survive", func(s *stage) {
			s.needs(s.traits.Durable, "Durable")
			s.needs(s.traits.Fencing, "Fencing")
			key := s.key("k")
			a := s.a.take(s.a.mutex(key))
			last := a.Grant.Token
			a.Floor = last + 3_600_000_000 // an hour ahead, so that a store that lost its counter can't pass by using its clock
			s.a.stillHolds(&a)
			last = a.Floor
			s.a.drop(a.Claim)
			crash(s)
			p := s.process("new")
			s.rises(&last, p.take(p.mutex(key)), "after a crash")
		}},
	}
}
