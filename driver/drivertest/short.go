package drivertest

import (
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
)

// The steps in this file use a TTL that is short enough to wait for. A pause of the test or the store
// can be longer than such a TTL, even within one request, so each step fails only on a response that
// no pause can explain.

// leave acquires c with a long TTL, shortens that to Harness.TTL with a renewal, and leaves the
// claim to expire. The long TTL lets the acquire succeed however slow the machine is.
func (p *process) leave(c driver.Claim) granted {
	s := p.stage
	s.Helper()
	h := p.take(c)
	h.TTL = s.ttl
	sent := time.Now()
	if err := p.renew(&h); err != nil {
		if !errors.Is(err, driver.ErrLost) || !over(sent, s.ttl) {
			s.Fatalf("Renew of the holder of %q with a shorter TTL: got %v, want a grant", h.Key, err)
		}
		h.Grant.TTL, h.sent, h.answered = s.ttl, sent, time.Now()
	}
	return h
}

// takeFor makes one attempt with ttl, for checks that test the TTL of an Acquire. The attempt may
// fail only if ttl has elapsed when the response arrives. The result then has no token.
func (p *process) takeFor(ttl time.Duration, c driver.Claim) granted {
	s := p.stage
	s.Helper()
	h, err := p.try(lasting(ttl, c))
	if err != nil && !errors.Is(err, driver.ErrHeld) && excused(err, h.sent, ttl) {
		s.Logf("Acquire of %q was answered after its TTL: %v", c.Key, err)
		h.Grant = driver.Grant{TTL: ttl}
		return h
	}
	return p.taken(h, err)
}

// abandon queues c with Harness.TTL, and leaves it to expire. Another claim must be blocking c.
func (p *process) abandon(c driver.Claim) {
	s := p.stage
	s.Helper()
	h, err := p.try(lasting(s.ttl, queued(c)))
	if !errors.Is(err, driver.ErrHeld) && !excused(err, h.sent, s.ttl) {
		s.Fatalf("Acquire of %q with no room: got %v, want a *HeldError", c.Key, describe(err))
	}
}

// inTime reports whether err, the result of a request for h, is nil. An error fails the check,
// unless h may have expired.
func (s *stage) inTime(h granted, err error, what string) bool {
	s.Helper()
	if err != nil && !excused(err, h.sent, h.Grant.TTL) {
		s.Errorf("%s in time: got %v, want no error", what, err)
	}
	return err == nil
}

// excused reports whether err can be explained by the expiry of a claim. sent is when the request
// that started the claim's TTL was sent.
func excused(err error, sent time.Time, ttl time.Duration) bool {
	return err != nil && !driver.Final(err) && over(sent, ttl)
}

// over reports whether ttl may have passed since sent, by the store's clock.
func over(sent time.Time, ttl time.Duration) bool { return time.Since(sent) >= ttl-drift(ttl) }

// drift returns how far the test's and the store's clocks may drift apart over the given duration.
func drift(span time.Duration) time.Duration { return span/100 + 2*time.Millisecond }

// learnClock takes and releases key, and returns how long that took. A backend may learn the
// store's clock from an answer. Its estimate of that clock is then wrong by at most this time.
func (p *process) learnClock(key string) time.Duration {
	p.stage.Helper()
	sent := time.Now()
	p.drop(p.take(p.mutex(key)).Claim)
	return time.Since(sent)
}
