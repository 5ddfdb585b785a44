package opening_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/memory"
)

func TestALazyBackendConnectsOnceMoreAfterATimeout(t *testing.T) {
	timeout := fmt.Errorf("%w: %w", driver.ErrRefused, os.ErrDeadlineExceeded)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, test := range map[string]struct {
		ctx      context.Context
		failures []error
		want     error
	}{
		"one timeout":   {t.Context(), []error{timeout}, nil},
		"two timeouts":  {t.Context(), []error{timeout, timeout}, timeout},
		"no time left":  {ended, []error{timeout}, timeout},
		"a closed port": {t.Context(), []error{syscall.ECONNREFUSED}, syscall.ECONNREFUSED},
	} {
		b := opening.Lazy(driver.Traits{}, func() (_ driver.Backend, err error) {
			if len(test.failures) == 0 {
				return memory.New(nil), nil
			}
			err, test.failures = test.failures[0], test.failures[1:]
			return nil, err
		})
		if _, err := b.Inspect(test.ctx, "k", 1); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}
