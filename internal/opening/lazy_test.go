package opening_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/synctest"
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
		if _, err := b.Inspect(test.ctx, "k", driver.Query{Limit: 1, AllowStale: true}); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestARequestBehindASlowConnectIsRefusedAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connects := 0
		b := opening.Lazy(driver.Traits{}, func() (driver.Backend, error) {
			connects++
			time.Sleep(time.Minute)
			return memory.New(nil), nil
		})
		defer b.Close()
		patient := make(chan error)
		for range 2 {
			go func() {
				_, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
				patient <- err
			}()
		}
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		_, err := b.Acquire(ctx, driver.Claim{Key: "k"})
		if took := time.Since(began); !errors.Is(err, driver.ErrRefused) || took != time.Second {
			t.Errorf("got %v after %v, want ErrRefused after 1s", err, took)
		}
		if !errors.Is(err, retry.ErrNotSent) {
			t.Errorf("got %v, want ErrNotSent", err)
		}
		if err := errors.Join(<-patient, <-patient); err != nil || connects != 1 {
			t.Errorf("patient requests: got %v and %d connects, want success and 1", err, connects)
		}
	})
}
