package recipetest

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// ownHolder checks that a client starts no work beside its own holder, whose lock the store has lost.
func ownHolder() []check {
	const ttl = 30 * time.Second // no regular renewal comes soon enough to tell the holder
	return []check{
		{"lost_work_stops_before_the_next_starts", func(s *stage) {
			c, line := s.severable(&pawl.Options{Label: "both", TTL: ttl})
			var granted atomic.Pointer[driver.Claim]
			line.OnAcquire = func(ctx context.Context, claim driver.Claim) (grant driver.Grant, err error) {
				if claim.Grant, err = line.Backend.Acquire(ctx, claim); err == nil {
					granted.Store(&claim)
				}
				return claim.Grant, err
			}

			var stopped atomic.Bool
			working, result := make(chan *pawl.Lease, 1), make(chan error, 1)
			go func() {
				result <- c.Mutex(s.key("k")).Do(s.ctx, func(ctx context.Context, l *pawl.Lease) error {
					working <- l
					<-ctx.Done()
					time.Sleep(100 * time.Millisecond)
					stopped.Store(true)
					return nil
				})
			}()
			old := receive(s, working, "the first work")

			lost := time.Now()
			s.lose(*granted.Load())
			next := s.acquire(c.Mutex(s.key("k")))
			if old.Valid() {
				s.Error("the old lease is valid beside the new one")
			}
			if !stopped.Load() {
				s.notBefore(time.Now(), lost, time.Second, "the new lease, beside work that has not stopped")
			}
			if err := receive(s, result, "the end of the first work"); !errors.Is(err, pawl.ErrLost) {
				s.Errorf("the first work: got %v, want ErrLost", err)
			}
			s.release(next)
		}},
		{"only_the_forced_manual_lease_is_touched", func(s *stage) {
			observer := &pawl.Observer{Renewed: func(l *pawl.Lease, _, _ time.Duration) { s.Errorf("%s was extended", l.ID()) }}
			c := s.client(&pawl.Options{Label: "manual", TTL: ttl, RenewEvery: -1, Observer: observer})
			lock := c.Mutex(s.key("k"))
			if s.traits.Counting {
				lock = c.Semaphore(s.key("k"), 2)
				defer s.release(s.acquire(lock))
			}

			old := s.acquire(lock)
			if err := s.b.ForceRelease(s.ctx, s.key("k"), old.ID(), "it hangs"); err != nil {
				s.Fatalf("ForceRelease: %v", err)
			}
			next := s.acquire(lock)
			s.wantForced(old.Check(0), "the old lease")
			s.release(next)
		}},
	}
}

// lose removes a granted claim from the store, without a notice, and without its client's knowledge.
func (s *stage) lose(claim driver.Claim) {
	s.Helper()
	_, other := s.severable(&pawl.Options{Label: "loses", TTL: shortTTL})
	err := s.answer(s.ctx, func() error { return other.Release(s.ctx, claim) })
	if err != nil && !errors.Is(err, driver.ErrLost) { // a retry may find that the first request has removed it
		s.Fatalf("removing the claim: %v", err)
	}
}
