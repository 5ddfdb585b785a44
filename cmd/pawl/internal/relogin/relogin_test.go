package relogin_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/relogin"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A provider has a store that takes one password, and a source that prints one. Both are numbers.
type provider struct {
	*pawl.Client
	store                 *backendtest.Faulty
	taken, printed, asked atomic.Int64
	slow                  time.Duration
}

func (p *provider) change() { p.printed.Store(p.taken.Add(1)) }

func withProvider(t *testing.T, f func(*testing.T, *provider)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(provider)
		password := relogin.New("0", func(context.Context) (string, error) {
			p.asked.Add(1)
			time.Sleep(p.slow)
			return fmt.Sprint(p.printed.Load()), nil
		})
		defer password.Close()
		p.store = &backendtest.Faulty{Backend: memory.New(nil), Before: func(context.Context, backendtest.Op) error {
			if password.Value() != fmt.Sprint(p.taken.Load()) {
				return fmt.Errorf("%w: %w", driver.ErrRefused, fs.ErrPermission)
			}
			return nil
		}}
		p.Client, _ = pawl.New(relogin.Backend(p.store, password, retry.Denied), nil)
		defer p.Close()
		f(t, p)
	})
}

func (p *provider) hold(t *testing.T, key string) *pawl.Lease {
	t.Helper()
	lease, err := p.Mutex(key).TryAcquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestNoCallerSeesAChange(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		ctx, lease := t.Context(), p.hold(t, "k")
		calls := []func() error{
			func() error { return lease.Renew(ctx) },
			func() error { _, err := p.Inspect(ctx, "k"); return err },
			func() error { return lease.Release(ctx) },
			func() error { lease = p.hold(t, "k"); return nil },
			func() error { return p.ForceRelease(ctx, "k", lease.ID(), "a test") },
			func() error {
				for _, err := range p.List(ctx, "") {
					return err
				}
				return nil
			},
		}
		for i, call := range calls {
			p.change()
			if err := call(); err != nil || p.asked.Load() != int64(i+1) {
				t.Errorf("call %d: got %v after %d questions, want one question for each change", i, err, p.asked.Load())
			}
		}
	})
}

func TestAHolderOutlastsASlowAndLateSource(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		p.slow = 7 * time.Second
		lease := p.hold(t, "k")
		for range 10 {
			p.taken.Add(1)
			time.Sleep(5 * time.Second)
			p.printed.Add(1)
			time.Sleep(15 * time.Minute)
		}
		if err := lease.Release(t.Context()); err != nil || p.asked.Load() != 10 {
			t.Errorf("got %v after %d questions, want the lock after 10", err, p.asked.Load())
		}
	})
}

func TestAWrongPasswordFailsAtOnce(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		p.taken.Add(1)
		began := time.Now()
		_, err := p.Mutex("k").Acquire(t.Context())
		if took := time.Since(began); !retry.Denied(err) || took != 0 || p.asked.Load() != 0 {
			t.Errorf("got %v after %v and %d questions, want a denial at once", err, took, p.asked.Load())
		}
	})
}

func TestTheRateOfQuestionsIsBounded(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		p.taken.Add(1)
		var all sync.WaitGroup
		for range 50 {
			all.Go(func() {
				for range 120 {
					time.Sleep(500 * time.Millisecond)
					_, _ = p.Inspect(t.Context(), "k")
				}
			})
		}
		all.Wait()
		if got := p.asked.Load(); got != 17 { // at 1, 2 and 4 s, and then each 4 s
			t.Errorf("got %d questions in a minute, want 17", got)
		}
	})
}

func TestAReleaseThatHadBegunIsNoLoss(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		lease := p.hold(t, "k")
		p.store.After = func(context.Context, backendtest.Op) error {
			if p.taken.Load() > 0 {
				return nil
			}
			p.change()
			return fs.ErrPermission
		}
		if err := lease.Release(t.Context()); errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want no loss", err)
		}
	})
}

// On Redlock, some nodes can apply a request that the others deny.
func TestANewPasswordDoesNotForceOutTheNextForeignHolder(t *testing.T) {
	withProvider(t, func(t *testing.T, p *provider) {
		p.hold(t, "accepted")
		revokes := 0
		p.store.Before = func(_ context.Context, op backendtest.Op) error {
			if op != backendtest.Revoke {
				return nil
			}
			revokes++
			return fs.ErrPermission
		}
		p.change()
		if err := p.ForceRelease(t.Context(), "k", "1", "test"); !errors.Is(err, fs.ErrPermission) || revokes != 1 {
			t.Errorf("got %v after %d requests, want a denial after one", err, revokes)
		}
	})
}
