package coretest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// blockRunners returns each way to run work as a block on the key "k".
func blockRunners() map[string]func(context.Context, *pawl.Client, func(context.Context)) error {
	type work = func(context.Context)
	block := func(f work) func(context.Context, *pawl.Lease) error {
		return func(ctx context.Context, _ *pawl.Lease) error { f(ctx); return nil }
	}
	return map[string]func(context.Context, *pawl.Client, work) error{
		"Do":  func(ctx context.Context, c *pawl.Client, f work) error { return c.Mutex("k").Do(ctx, block(f)) },
		"Run": func(ctx context.Context, c *pawl.Client, f work) error { return c.Election("k").Run(ctx, block(f)) },
		"Once": func(ctx context.Context, c *pawl.Client, f work) error {
			_, err := c.Once("k", time.Millisecond).Do(ctx, block(f))
			return err
		},
		"Multi": func(ctx context.Context, c *pawl.Client, f work) error {
			return c.Multi(c.Mutex("j"), c.Mutex("k")).Do(ctx, func(ctx context.Context, _ pawl.MultiLease) error { f(ctx); return nil })
		},
		"nested in a bare lease": func(ctx context.Context, c *pawl.Client, f work) error {
			outer, err := c.Mutex("k").Acquire(ctx)
			if err != nil {
				return err
			}
			return c.Mutex("k").Reentrant().Do(outer.Context(ctx), block(f))
		},
	}
}

func TestCloseFreesAKeyOnlyWhenItsBlockHasReturned(t *testing.T) {
	const s = time.Second
	for name, run := range blockRunners() {
		for _, test := range []struct{ stopping, closed, free time.Duration }{
			{s, s, s},
			{7 * s, 5 * s, 7 * s},
			{time.Minute, 5 * s, pawl.DefaultTTL},
		} {
			t.Run(name+"/"+test.stopping.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					store := new(memory.Store)
					c, next := newClient(t, memory.New(store), &pawl.Options{TTL: pawl.DefaultTTL}), newClient(t, memory.New(store), &pawl.Options{TTL: time.Hour})
					defer next.Close()
					result := make(chan error, 1)
					go func() {
						result <- run(t.Context(), c, func(ctx context.Context) {
							<-ctx.Done()
							time.Sleep(test.stopping)
						})
					}()
					synctest.Wait()

					began := time.Now()
					go func() {
						err := c.Close()
						if took := time.Since(began); took != test.closed {
							t.Errorf("Close took %v, want %v", took, test.closed)
						}
						if gaveUp := test.closed < test.stopping; gaveUp != (err != nil) || gaveUp && !strings.Contains(err.Error(), `"k"`) {
							t.Errorf("Close: got %v, want an error that names the key: %t", err, gaveUp)
						}
					}()
					lease := acquire(t, next.Mutex("k"))
					if took := time.Since(began); took < test.free || took > test.free+100*time.Millisecond {
						t.Errorf("the key was free after %v, want %v", took, test.free)
					}
					if err := <-result; !errors.Is(err, pawl.ErrLost) && !errors.Is(err, pawl.ErrClosed) {
						t.Errorf("the block: got %v, want a loss", err)
					}
					if err := lease.Release(t.Context()); err != nil {
						t.Errorf("the next holder: %v", err)
					}
				})
			})
		}
	}
}

// The process may exit as soon as Do returns.
func TestABlockThatClosesItsClientLeavesNoLock(t *testing.T) {
	for name, run := range blockRunners() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memory.New(nil)
				c := newClient(t, store, nil)
				run(t.Context(), c, func(context.Context) { c.Close() })
				for holder := range store.List(t.Context(), "") {
					t.Errorf("got %q still locked, want no lock", holder.Key)
				}
			})
		})
	}
}
