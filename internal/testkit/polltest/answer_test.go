package polltest

import (
	"context"
	"errors"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/workers"
)

func TestOnlyAMissingResponseIsRetried(t *testing.T) {
	silence, broken := workers.ErrNoAnswer, errors.New("broken")
	lost := errors.Join(silence, driver.ErrLost)
	interrupted := errors.New("sqlstore: write the row: the connection stopped responding")
	for name, c := range map[string]struct {
		replies       []error // the last one is repeated
		answer, grant error
	}{
		"a late success":          {[]error{silence, context.DeadlineExceeded, nil}, nil, nil},
		"a silent connection":     {[]error{interrupted, nil}, nil, nil},
		"a failure":               {[]error{silence, broken, nil}, broken, broken},
		"a loss beside silence":   {[]error{lost, nil}, lost, lost},
		"held at once":            {[]error{driver.ErrHeld, nil}, driver.ErrHeld, driver.ErrHeld},
		"held by its own attempt": {[]error{silence, driver.ErrHeld, nil}, driver.ErrHeld, nil},
		"held for ever":           {[]error{silence, driver.ErrHeld}, driver.ErrHeld, driver.ErrHeld},
		"silent for ever":         {[]error{silence}, silence, silence},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := func() func() error {
				n := -1
				return func() error { n++; return c.replies[min(n, len(c.replies)-1)] }
			}
			if answer, grant := Answer(t.Context(), store()), Grant(t.Context(), store()); answer != c.answer || grant != c.grant {
				t.Errorf("%s: got %v and %v, want %v and %v", name, answer, grant, c.answer, c.grant)
			}
		})
	}
}
