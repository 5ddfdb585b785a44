package recipetest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func overload() []check {
	return []check{{"a_waiter_inherits_the_place_of_one_that_gave_up", inheritedPlace}}
}

// A skippingClock lets waiters use most of their time without a test that has to hurry.
type skippingClock struct{ skipped atomic.Int64 }

func (c *skippingClock) Now() time.Time       { return time.Now() }
func (c *skippingClock) Slept() time.Duration { return time.Duration(c.skipped.Load()) }

type callerKey struct{}

func inheritedPlace(s *stage) {
	key, clock, waiting := s.key("k"), new(skippingClock), make(chan struct{}, 3)
	holder := s.acquire(s.a.Mutex(key))
	var storeFailed atomic.Bool // which ends a stand-in
	c, line := s.severable(&pawl.Options{Label: "busy", TTL: 30 * time.Second, Clock: clock, Observer: &pawl.Observer{
		Waiting: func(string, *pawl.HeldError) { waiting <- struct{}{} },
		Trouble: func(string, string, error) { storeFailed.Store(true) },
	}})
	var claimOf sync.Map // by caller
	line.OnAcquire = func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
		defer claimOf.Store(ctx.Value(callerKey{}), claim.ID)
		return line.Backend.Acquire(ctx, claim)
	}
	results := make(chan got, 3)
	start := func(who string) (giveUp func()) {
		ctx, cancel := context.WithTimeout(context.WithValue(s.ctx, callerKey{}, who), time.Hour)
		s.Cleanup(cancel)
		go func() {
			lease, err := c.Mutex(key).Acquire(ctx)
			results <- got{who: who, lease: lease, err: err}
		}()
		receive(s, waiting, "the wait of "+who)
		return func() { cancel(); receive(s, results, "the error of "+who) }
	}
	head, second, _ := start("head"), start("second"), start("third")
	clock.skipped.Store(int64(2 * time.Hour))
	head()
	var place any
	polltest.Until(s.T, "a request for the second caller", func() (sent bool) {
		place, sent = claimOf.Load("second")
		return sent
	})
	second()
	s.release(holder)

	lease := s.next(results, "third")
	if lease.ID() != place && !storeFailed.Load() {
		s.Errorf("got the claim %s, want %s, which was queued for the second caller", lease.ID(), place)
	}
	if got, last := lease.Token().Number, holder.Token().Number; s.traits.Fencing && got <= last {
		s.Errorf("got token %d after %d, want a greater one", got, last)
	}
	s.refuse(s.b.Mutex(key), "the third caller holds the key")
	s.release(lease)
	s.empty(key)
}
