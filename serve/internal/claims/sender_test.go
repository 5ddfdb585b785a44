package claims_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve/internal/claims"
)

func TestAWithdrawalAlsoEndsTheAttemptThatItOvertakes(t *testing.T) {
	for name, takenOver := range map[string]bool{"alone": false, "unless a later acquire has the same ID": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute) // lets the idle workers exit
				slow := &backendtest.Faulty{Backend: memory.New(nil), Before: func(_ context.Context, op backendtest.Op) error {
					if op == backendtest.Acquire {
						time.Sleep(time.Second)
					}
					return nil
				}}
				s := claims.New(t.Context(), slow, 0)
				c := driver.Claim{Key: "k", ID: driver.NewIdentity("ann").Next(), Weight: 1, Capacity: 1, TTL: time.Minute}

				go s.Try(t.Context(), c)
				synctest.Wait()
				go s.EndBehindAttempts(c)
				synctest.Wait()
				if takenOver {
					s.StopWithdrawals(t.Context(), c.ID)
				}
				time.Sleep(2 * time.Second)

				holder, err := s.Holder(t.Context(), "k", driver.Query{Limit: 1})
				if held := holder != nil; err != nil || held != takenOver {
					t.Errorf("got held=%t and %v, want held=%t", held, err, takenOver)
				}
			})
		})
	}
}
