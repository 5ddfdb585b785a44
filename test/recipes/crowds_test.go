package recipes_test

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func inMemory(t *testing.T) *pawl.Client {
	client, err := pawl.New(memory.New(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func capped(ctx context.Context, client *pawl.Client, work func(context.Context, *pawl.Lease) error) error {
	place, err := client.Semaphore("report/queue", 11).TryAcquire(ctx)
	if err != nil {
		return err
	}
	defer place.Release(ctx)
	return client.With(pawl.Options{Wait: time.Minute}).Mutex("report").Do(ctx, work)
}

func TestCallersBeyondTheCapFailImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := inMemory(t)
		for range 2 { // the permits come back
			var callers sync.WaitGroup
			var rejected atomic.Int32
			began := time.Now()
			for range 30 {
				callers.Go(func() {
					err := capped(t.Context(), client, func(context.Context, *pawl.Lease) error {
						time.Sleep(time.Second)
						return nil
					})
					if errors.Is(err, pawl.ErrHeld) && time.Since(began) == 0 {
						rejected.Add(1)
					}
				})
			}
			callers.Wait()
			if n, took := rejected.Load(), time.Since(began); n != 19 || took != 11*time.Second {
				t.Errorf("got %d rejections and %v of work, want 19 and 11s", n, took)
			}
		}
	})
}

func forTenant(ctx context.Context, client *pawl.Client, tenant string, work func(context.Context, pawl.MultiLease) error) error {
	client = client.With(pawl.Options{Wait: time.Minute})
	own, total := client.Semaphore("export/tenant/"+tenant, 2), client.Semaphore("export/total", 5)
	return client.Multi(own, total).Do(ctx, work)
}

func TestOneTenantsBacklogLeavesRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, started := inMemory(t), make(chan string, 30)
		var callers sync.WaitGroup
		defer callers.Wait()
		for _, tenant := range []string{"z", "a", "b"} {
			for range 10 {
				callers.Go(func() {
					err := forTenant(t.Context(), client, tenant, func(context.Context, pawl.MultiLease) error {
						started <- tenant
						time.Sleep(time.Second)
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
		}
		running := map[string]int{}
		for len(started) > 0 {
			running[<-started]++
		}
		if want := map[string]int{"z": 2, "a": 2, "b": 1}; !maps.Equal(running, want) {
			t.Errorf("got %v running, want %v", running, want)
		}
	})
}
