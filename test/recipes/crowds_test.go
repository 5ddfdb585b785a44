package recipes_test

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/singleflight"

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

type Cache = *slowCache

// A slowCache takes a second for a read, and ten for a computation.
type slowCache struct{ computed atomic.Int32 }

func (c *slowCache) Get(context.Context, string) (string, bool) {
	time.Sleep(time.Second)
	if c.computed.Load() == 0 {
		return "", false
	}
	return "value", true
}

func (c *slowCache) ComputeAndStore(ctx context.Context, _ string) (string, error) {
	time.Sleep(10 * time.Second)
	c.computed.Add(1)
	return "value", ctx.Err()
}

var flights singleflight.Group // golang.org/x/sync/singleflight

func cached(ctx context.Context, client *pawl.Client, cache Cache, key string) (string, error) {
	if value, ok := cache.Get(ctx, key); ok {
		return value, nil
	}
	flight := flights.DoChan(key, func() (value any, err error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Minute) // it outlives the first caller
		defer cancel()
		defer context.AfterFunc(ctx, func() { flights.Forget(key) })() // later callers must not join a hung computation
		lock := client.With(pawl.Options{Wait: time.Minute, MaxHold: 5 * time.Minute}).Mutex("cache/" + key)
		err = lock.Do(ctx, func(ctx context.Context, _ *pawl.Lease) (err error) {
			var ok bool
			if value, ok = cache.Get(ctx, key); !ok {
				value, err = cache.ComputeAndStore(ctx, key)
			}
			return err
		})
		return value, err
	})
	select {
	case result := <-flight:
		value, _ := result.Val.(string)
		return value, result.Err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

func TestACacheValueIsComputedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, cache, began := inMemory(t), new(slowCache), time.Now()
		impatient, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := cached(impatient, client, cache, "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first caller: got %v, want its timeout", err)
		}
		var callers sync.WaitGroup
		for range 2 {
			for range 20 {
				callers.Go(func() {
					if value, err := cached(t.Context(), client, cache, "k"); value != "value" || err != nil {
						t.Errorf("got %q and %v, want the value", value, err)
					}
				})
			}
			time.Sleep(2 * time.Second)
			flights.Forget("k") // the next callers stand for another process
		}
		callers.Wait()
		if n, took := cache.computed.Load(), time.Since(began); n != 1 || took != 13*time.Second {
			t.Errorf("got %d computations in %v, want 1 in 13s", n, took)
		}
	})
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
