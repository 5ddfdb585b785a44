package overloadtest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// forbidHandovers sets NoHandover in all grants. It returns a function that tells which caller has
// requested the claim with an ID.
func (s *scene) forbidHandovers() (requester func(id string) any) {
	var callers sync.Map
	s.store.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		callers.LoadOrStore(c.ID, ctx.Value(callerKey{}))
		g, err := s.store.Backend.Acquire(ctx, c)
		g.NoHandover = err == nil
		return g, err
	}
	return func(id string) any {
		caller, _ := callers.Load(id)
		return caller
	}
}

func TestWithNoHandoverEachCallerRequestsItsOwnGrant(t *testing.T) {
	play(t, 2*ms, func(s *scene) {
		requester, l := s.forbidHandovers(), s.mutex()
		s.block(100 * ms) // so that the first grant reserves tokens for the others
		var all sync.WaitGroup
		for caller := range 4 {
			all.Go(func() {
				lease, err := l.Acquire(context.WithValue(s.Context(), callerKey{}, caller))
				if err != nil {
					s.Errorf("caller %d: %v", caller, err)
					return
				}
				if got := requester(lease.ID()); got != caller {
					s.Errorf("caller %d has the grant of caller %v", caller, got)
				}
				time.Sleep(10 * ms)
				lease.Release(s.Context())
			})
		}
		all.Wait()
	})
}

func TestWithNoHandoverAStandInDeliversNothing(t *testing.T) {
	play(t, 2*ms, func(s *scene) {
		requester, l := s.forbidHandovers(), s.mutex()
		s.startStandIn(l, 1300*ms)
		lease, err := l.Acquire(context.WithValue(s.within(2*second), callerKey{}, "last"))
		if err != nil {
			s.Fatal(err)
		}
		if got := requester(lease.ID()); got != "last" {
			s.Errorf("the last caller has the grant of caller %v", got)
		}
	})
}
