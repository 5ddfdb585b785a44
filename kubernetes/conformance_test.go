package kubernetes_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestConformance(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	for name, denied := range map[string][]string{"woken": nil, "polling": {"watch", "delete"}} {
		t.Run(name, func(t *testing.T) {
			drivertest.Run(t, drivertest.Harness{
				New: func(t *testing.T) drivertest.Store {
					s := newServer()
					s.denied = denied
					stalls := make(map[driver.Backend]*stalled)
					return drivertest.Store{
						Connect: func() driver.Backend {
							wire := &stalled{to: s}
							b := open(t, wire)
							stalls[b] = wire
							return b
						},
						Stall: func(b driver.Backend, d time.Duration) { stalls[b].Stall(d) },
						Forget: func(string) {
							s.mu.Lock()
							defer s.mu.Unlock()
							clear(s.leases)
						},
					}
				},
				Wrap: synctest.Test, TTL: 2 * time.Second,
			})
		})
	}
}

// A stalled transport executes requests late, even if their caller has given up.
type stalled struct {
	to http.RoundTripper
	backendtest.Delay
}

func (s *stalled) RoundTrip(r *http.Request) (*http.Response, error) {
	if verbOf(r) == "watch" || r.Context().Err() != nil {
		return s.to.RoundTrip(r)
	}
	return backendtest.Send(r.Context(), &s.Delay, repeatable(s.to, r))
}

func TestRecipes(t *testing.T) {
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			s := newServer()
			return func() driver.Backend { return open(t, s) }
		},
		Wrap: synctest.Test,
	})
}
