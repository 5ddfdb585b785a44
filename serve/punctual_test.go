package serve_test

import (
	"context"
	"os"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

type punctual struct{ driver.Backend }

func (b punctual) Traits() driver.Traits {
	t := b.Backend.Traits()
	t.Punctual = true
	return t
}

// The release of several slots begins with Inspect, which even a punctual backend may never end.
func TestAPunctualStoreThatIsSilentCausesATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		good := newHandler(t, memory.New(nil), nil)
		silent := newHandler(t, punctual{&backendtest.Faulty{Backend: memory.New(nil), Before: func(ctx context.Context, op backendtest.Op) error {
			if op == backendtest.Inspect {
				ctx = t.Context()
			}
			<-ctx.Done()
			return os.ErrDeadlineExceeded
		}}}, nil)
		for _, lock := range []object{{"key": "mutex", "id": uuid1}, {"key": "slots", "id": uuid1, "slots": 3, "weight": 2}} {
			want(t, 504, silent, "POST", "/v1/acquire", lock)
			want(t, 504, silent, "POST", "/v1/release", object{"handle": want(t, 200, good, "POST", "/v1/acquire", lock)["handle"]})
		}
	})
}

func TestALossAtTheDeadlineIsNotATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, punctual{&backendtest.Faulty{Backend: memory.New(nil), OnRelease: func(ctx context.Context, _ driver.Claim) error {
			<-ctx.Done()
			return &driver.LostError{Reason: driver.Stolen}
		}}}, nil)
		lease := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k"})
		want(t, 410, h, "POST", "/v1/release", object{"handle": lease["handle"]})
	})
}
