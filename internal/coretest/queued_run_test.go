package coretest_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestOneQueuedRunCoversAllTriggers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		var changes atomic.Int64
		var seen []int64 // by each run, at its start
		var triggers sync.WaitGroup
		for range 10 {
			client, err := pawl.New(memory.New(store), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			changes.Add(1)
			triggers.Go(func() {
				err := trigger(t.Context(), client, func(context.Context) error {
					seen = append(seen, changes.Load())
					time.Sleep(200 * time.Second) // the queued run waits for longer than its TTL
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Minute)
		}
		triggers.Wait()
		if want := []int64{1, 4, 7, 10}; !slices.Equal(seen, want) {
			t.Errorf("got runs after the changes %v, want %v", seen, want)
		}
	})
}

// trigger is the recipe in docs/guides/recipes.md.
func trigger(ctx context.Context, client *pawl.Client, work func(context.Context) error) error {
	var held *pawl.HeldError
	next, err := client.Mutex("sync/next").TryAcquire(ctx)
	if errors.As(err, &held) && held.Holder.ID != "" && ctx.Err() == nil {
		return nil // the queued run has not started, so it will see this change
	} else if err != nil {
		return err // includes a blocked key that nobody holds
	}
	defer next.Release(ctx) // in case the wait fails

	runs := client.With(pawl.Options{MaxHold: 6 * time.Hour}) // a hung run must not block later ones
	return runs.Mutex("sync").Do(ctx, func(ctx context.Context, _ *pawl.Lease) error {
		if err := next.Release(ctx); err != nil && !errors.Is(err, pawl.ErrLost) {
			return err
		}
		return work(ctx)
	})
}
