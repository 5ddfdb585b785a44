package serve_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A replica answers only an Inspect that allows a stale result. It has no locks.
type replica struct{ driver.Backend }

func (r replica) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	if q.AllowStale {
		return driver.State{}, nil
	}
	return r.Backend.Inspect(ctx, key, q)
}

// The store is a lagging replica that has no locks. No route may conclude from it that there is
// nothing to release.
func TestAReplicaDecidesNoRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, replica{&backendtest.Faulty{Backend: memory.New(nil), Before: func(context.Context, backendtest.Op) error { return driver.ErrRefused }}}, nil)
		for _, r := range []*http.Request{
			request("POST", "/v1/ask", object{"key": "k"}),
			request("POST", "/v1/force-release", object{"key": "k", "holder": "h"}),
			request("UNLOCK", "/terraform/k", object{}),
			withHeader(request("POST", "/v1/steady-state", object{"client_params": object{"id": "m", "group": "g"}}), "fleet-lock-protocol", "true"),
		} {
			if status, body := do(t, h, r); status != http.StatusServiceUnavailable {
				t.Errorf("%s: got %d %v, want 503", r.URL.Path, status, body)
			}
		}
	})
}
