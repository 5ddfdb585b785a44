package faulttest_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/memory"
)

const mistakeEnv = "PAWL_TEST_MISTAKE"

func broken(err error) bool { return errors.Is(err, faulttest.ErrBroken) }

// mistakes holds deliberately buggy backends, whose bugs show only after a fault. Each key is the
// verdict that the suite must report.
var mistakes = map[string]func(b driver.Backend) driver.Backend{
	"two holders": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			g, err := b.Acquire(ctx, c)
			if broken(err) {
				return driver.Grant{Token: driver.MaxToken, TTL: c.TTL}, nil
			}
			return g, err
		}}
	},
	"tokens don't rise": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			g, err := b.Acquire(ctx, c)
			if broken(err) {
				g, err = b.Acquire(ctx, c)
				g.Token = 1
			}
			return g, err
		}}
	},
	"a false refusal": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			g, err := b.Acquire(ctx, c)
			if broken(err) {
				return g, &driver.HeldError{Left: -1}
			}
			return g, err
		}}
	},
	"a false loss": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnRelease: func(ctx context.Context, c driver.Claim) error {
			err := b.Release(ctx, c)
			if broken(err) {
				return b.Release(ctx, c)
			}
			return err
		}}
	},
	"a hidden loss": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnRenew: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			g, err := b.Renew(ctx, c)
			if broken(err) {
				return c.Grant, nil
			}
			return g, err
		}}
	},
	"a broken grant": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnRenew: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			g, err := b.Renew(ctx, c)
			if broken(err) {
				_ = b.Release(ctx, c) // the bug: the holder still relies on its last grant
			}
			return g, err
		}}
	},
	"the key does not become free": func(b driver.Backend) driver.Backend {
		return &backendtest.Faulty{Backend: b, OnRelease: func(ctx context.Context, c driver.Claim) error {
			err := b.Release(ctx, c)
			if broken(err) {
				return nil
			}
			return err
		}}
	},
}

func TestEachVerdictFindsItsMistake(t *testing.T) {
	if mistake := mistakes[os.Getenv(mistakeEnv)]; mistake != nil {
		faulttest.RunVirtual(t, func(*testing.T) faulttest.Connect {
			s := new(memory.Store)
			return func(_ *testing.T, in *faulttest.Injector) driver.Backend {
				return mistake(faulttest.InProcess(memory.New(s), in))
			}
		})
		return
	}
	for verdict, scenario := range map[string]string{
		"two holders": "try", "tokens don't rise": "wait", "a false refusal": "try",
		"a false loss": "release", "a hidden loss": "renew-after-force", "the key does not become free": "release",
		"a broken grant": "repeated-acquire",
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$/^"+scenario+"$/^(idle|travel)$")
		cmd.Env = append(os.Environ(), mistakeEnv+"="+verdict)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), verdict+":") {
			t.Errorf("got %v, want the verdict %q. The output:\n%s", err, verdict, out)
		}
	}
}

// runWithFirstAttempts plays the suite on a memory store, and lets acquire handle the first attempt
// of each claim.
func runWithFirstAttempts(t *testing.T, acquire func(context.Context, driver.Backend, driver.Claim) (driver.Grant, error)) {
	faulttest.RunVirtual(t, func(*testing.T) faulttest.Connect {
		s := new(memory.Store)
		return func(_ *testing.T, in *faulttest.Injector) driver.Backend {
			b := faulttest.InProcess(memory.New(s), in)
			var asked sync.Map
			return &backendtest.Faulty{Backend: b, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
				if _, again := asked.LoadOrStore(c.ID, true); again {
					return b.Acquire(ctx, c)
				}
				return acquire(ctx, b, c)
			}}
		}
	})
}

// A store may tell a claim to wait without giving it a place in the queue, as SQLite does while its
// file is busy. If the play continued at that point, the writer in the setting "crowd" would overtake
// the readers.
func TestAPlayWaitsUntilAWaiterHasItsPlace(t *testing.T) {
	runWithFirstAttempts(t, func(ctx context.Context, b driver.Backend, c driver.Claim) (driver.Grant, error) {
		if c.Queue && !c.Exclusive() {
			return driver.Grant{}, &driver.HeldError{Left: -1}
		}
		return b.Acquire(ctx, c)
	})
}

// A busy SQLite file also makes the subject wait for its other keys. Those claims never get a place,
// because their keys are free.
func TestAPlayDoesNotWaitForAPlaceOnAnotherKey(t *testing.T) {
	runWithFirstAttempts(t, func(ctx context.Context, b driver.Backend, c driver.Claim) (driver.Grant, error) {
		if !c.Queue {
			return b.Acquire(ctx, c)
		}
		if strings.HasSuffix(c.Key, "-third") {
			return driver.Grant{}, &driver.HeldError{Left: -1}
		}

		g, err := b.Acquire(ctx, c) // a fault here starts the work on the third key
		if errors.Is(err, driver.ErrHeld) {
			return g, &driver.HeldError{Left: -1}
		}
		return g, err
	})
}

// SQLite reports a free key as held if other writes keep its file locked for seconds.
func TestATryMayFindTheStoreBlocked(t *testing.T) {
	runWithFirstAttempts(t, func(ctx context.Context, b driver.Backend, c driver.Claim) (driver.Grant, error) {
		if !c.Queue && !c.Downgrade {
			deadline, _ := ctx.Deadline()
			time.Sleep(time.Until(deadline) / 3 * 2)
			return driver.Grant{}, &driver.HeldError{Left: -1}
		}
		return b.Acquire(ctx, c)
	})
}
