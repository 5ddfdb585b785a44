package drivertest

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// patience is the timeout of one store request, so that an unresponsive store fails the suite
// instead of hanging it.
const patience = 30 * time.Second

// A stage is the fixture of one check: a store, a unique key prefix in it, and two simulated
// processes.
type stage struct {
	*testing.T
	store  Store
	traits driver.Traits
	ttl    time.Duration // TTL of claims that are meant to expire
	long   time.Duration // TTL of claims that must outlast the check
	prompt time.Duration // see Harness.Prompt
	seed   uint64        // see Harness.Seed
	corner string        // the prefix of the check's keys
	a, b   *process

	admission *admission
}

// A process simulates one client program, with its own identity.
type process struct {
	driver.Backend
	stage *stage
	label string
	ids   *driver.Identity
	close func() error // closes the backend, at most once
}

// granted is a claim with its grant, and the times of its last request and response.
type granted struct {
	driver.Claim
	sent     time.Time // when the last request that restarted the TTL was sent
	answered time.Time // when its response arrived
}

func newStage(t *testing.T, h Harness, admission *admission) *stage {
	s := &stage{T: t, admission: admission, store: h.New(t), ttl: h.TTL, prompt: h.Prompt, seed: h.Seed, corner: "t" + rand.Text() + "-"}
	if s.store.Sleep == nil {
		s.store.Sleep = time.Sleep
	}
	s.a, s.b = s.process("a"), s.process("b")
	s.traits = s.a.Traits()
	s.long = max(time.Minute, 30*s.ttl)
	if m := s.traits.MaxTTL; m > 0 {
		s.long = min(s.long, m)
	}
	return s
}

func (s *stage) process(label string) *process {
	b := s.store.Connect()
	p := &process{Backend: b, stage: s, label: label, ids: driver.NewIdentity(label), close: sync.OnceValue(b.Close)}
	s.Cleanup(func() {
		if err := p.close(); err != nil {
			s.Errorf("Close: %v", err)
		}
	})
	return p
}

// key returns name with the check's prefix.
func (s *stage) key(name string) string { return s.corner + name }

// needs skips the check unless the backend claims the trait.
func (s *stage) needs(claimed bool, trait string) {
	s.Helper()
	if !claimed {
		s.Skipf("%s does not declare %s", s.traits.Name, trait)
	}
}

func (p *process) claim(key string, weight, capacity int) driver.Claim {
	return driver.Claim{Key: key, ID: p.ids.Next(), Label: p.label, Weight: weight, Capacity: capacity, TTL: p.stage.long}
}

func (p *process) mutex(key string) driver.Claim  { return p.claim(key, 1, 1) }
func (p *process) reader(key string) driver.Claim { return p.claim(key, 1, driver.Unlimited) }
func (p *process) writer(key string) driver.Claim {
	return p.claim(key, driver.Unlimited, driver.Unlimited)
}

// lasting returns c with another TTL.
func lasting(ttl time.Duration, c driver.Claim) driver.Claim {
	c.TTL = ttl
	return c
}

// queued returns c with Queue set, so that it waits in the queue if the key is held.
func queued(c driver.Claim) driver.Claim {
	c.Queue = true
	return c
}

// try calls Acquire once.
func (p *process) try(c driver.Claim) (granted, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	h := granted{Claim: c, sent: time.Now()}
	g, err := p.Acquire(ctx, c)
	h.Grant, h.answered = g, time.Now()
	return h, err
}

// take makes one attempt, which must succeed. It skips the check if c is shared, and the backend
// has no shared locks.
func (p *process) take(c driver.Claim) granted {
	p.stage.Helper()
	return p.taken(p.try(c))
}

// taken checks the result of an attempt that must succeed.
func (p *process) taken(h granted, err error) granted {
	s, c := p.stage, h.Claim
	s.Helper()
	switch {
	case errors.Is(err, driver.ErrUnsupported) && !c.Exclusive() && !s.traits.Counting:
		s.Skipf("%s does not support shares", s.traits.Name)
	case err != nil:
		s.Fatalf("Acquire of a free %q, %d of %d: got %v, want a grant", c.Key, c.Weight, c.Capacity, describe(err))
	}
	s.sound(h)
	return h
}

// takeBy retries Acquire, without calling Wait, until c is granted. The check fails if that does
// not happen by the deadline.
func (p *process) takeBy(deadline time.Time, c driver.Claim) granted {
	s := p.stage
	s.Helper()
	for {
		h, err := p.try(c)
		switch {
		case err == nil:
			s.sound(h)
			return h
		case !errors.Is(err, driver.ErrHeld):
			s.Fatalf("Acquire of %q: got %v, want a grant or ErrHeld", c.Key, err)
		case h.sent.After(deadline):
			s.Fatalf("Acquire of %q: still %v, %v after the key should have been free", c.Key, describe(err), h.sent.Sub(deadline))
		}
		s.sleep(s.ttl / 20)
	}
}

// sound checks the fields that every grant must have.
func (s *stage) sound(h granted) {
	s.Helper()
	g := h.Grant
	if g.TTL < h.TTL || g.Holder == "" || g.Block < 1 || g.Block > max(1, h.Block) || s.traits.Fencing && g.Token == 0 || g.Token > driver.MaxToken {
		s.Errorf("grant for %+v: got %+v, want the TTL asked for or more, a holder, 1 to %d tokens", h.Claim, g, max(1, h.Block))
	}
}

// refuse makes one attempt, which must fail with a HeldError.
func (p *process) refuse(c driver.Claim) *driver.HeldError {
	s := p.stage
	s.Helper()
	_, err := p.try(c)
	var held *driver.HeldError
	if !errors.As(err, &held) || !errors.Is(err, driver.ErrHeld) {
		s.Fatalf("Acquire of %q, %d of %d, with no room: got %v, want a *HeldError", c.Key, c.Weight, c.Capacity, describe(err))
	}
	return held
}

// renew restarts the TTL of h, and returns the backend's error.
func (p *process) renew(h *granted) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	sent := time.Now()
	g, err := p.Renew(ctx, h.Claim)
	if err == nil {
		h.Grant, h.sent, h.answered = g, sent, time.Now()
	}
	return err
}

// stillHolds checks that h still holds its key, by renewing it.
func (p *process) stillHolds(h *granted) {
	p.stage.Helper()
	if err := p.renew(h); err != nil {
		p.stage.Fatalf("Renew of the holder of %q: got %v, want a grant", h.Key, err)
	}
}

// release withdraws c, and returns the backend's error.
func (p *process) release(c driver.Claim) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return p.Release(ctx, c)
}

// drop withdraws c, which must succeed.
func (p *process) drop(c driver.Claim) {
	p.stage.Helper()
	if err := p.release(c); err != nil {
		p.stage.Fatalf("Release of %q: got %v, want nil", c.Key, err)
	}
}

func (p *process) revoke(key, id string, n driver.Notice) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return p.Revoke(ctx, key, id, n)
}

func (p *process) inspect(key string, limit int) driver.State {
	p.stage.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	st, err := p.Inspect(ctx, key, driver.Query{Limit: limit})
	if err != nil {
		p.stage.Fatalf("Inspect(%q): %v", key, err)
	}
	return st
}

// empty checks that there is no trace of any claim on key.
func (p *process) empty(key string) {
	p.stage.Helper()
	if st := p.inspect(key, 100); len(st.Holders) > 0 || st.Waiting > 0 {
		p.stage.Errorf("Inspect(%q): got %d claims, %d waiting, want none: %+v", key, len(st.Holders), st.Waiting, st.Holders)
	}
}

// emptyBy waits until key has no claim, and fails the check if it still has one after the deadline.
func (p *process) emptyBy(deadline time.Time, key string) {
	p.stage.Helper()
	p.stage.by(deadline, "the end of all claims on "+key, func() bool { return len(p.inspect(key, 1).Holders) == 0 })
}

// by polls until done reports true. It fails only on a poll that began after the deadline.
func (s *stage) by(deadline time.Time, what string, done func() bool) {
	s.Helper()
	for sent := time.Now(); !done(); sent = time.Now() {
		if sent.After(deadline) {
			s.Fatalf("%s: has not happened, %v after it was due", what, sent.Sub(deadline))
		}
		s.sleep(s.ttl / 20)
	}
}

// lost checks that err is a LostError, and returns it.
func (s *stage) lost(err error, what string) *driver.LostError {
	s.Helper()
	var lost *driver.LostError
	if !errors.As(err, &lost) || !errors.Is(err, driver.ErrLost) {
		s.Errorf("%s: got %v, want a *LostError", what, describe(err))
		return &driver.LostError{}
	}
	return lost
}

// until returns the earliest time at which h may expire: one TTL after its request was sent.
func (h granted) until() time.Time { return h.sent.Add(h.Grant.TTL) }

// gone returns the time by which h must have expired: one TTL after its response, plus
// Harness.Prompt for the store to notice.
func (s *stage) gone(h granted) time.Time { return h.answered.Add(h.Grant.TTL + s.prompt) }

// notBefore checks that an event did not happen too early. got is when the test observed it, and
// want is the earliest time allowed. span is the interval over which the test's and the store's
// clocks may have drifted apart, and that drift is tolerated.
func (s *stage) notBefore(got, want time.Time, span time.Duration, what string) {
	s.Helper()
	if early := want.Sub(got); early > drift(span) {
		s.Errorf("%s: happened %v early", what, early)
	}
}

// soon returns the deadline for something that should happen immediately: Harness.Prompt from now.
func (s *stage) soon() time.Time { return time.Now().Add(s.prompt) }

// describe formats an error that may be nil.
func describe(err error) string {
	if err == nil {
		return "a grant, or no error"
	}
	return err.Error()
}
