package cache

import (
	"context"
	"errors"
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

func TestACacheValueIsComputedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, cache, began := inMemory(t), new(slowCache), time.Now()
		one, another := &Loader{Client: client, Cache: cache}, &Loader{Client: client, Cache: cache}
		impatient, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := one.Load(impatient, "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first caller: got %v, want its timeout", err)
		}
		var callers sync.WaitGroup
		for _, process := range []*Loader{one, another} {
			for range 20 {
				callers.Go(func() {
					if value, err := process.Load(t.Context(), "k"); value != "value" || err != nil {
						t.Errorf("got %q and %v, want the value", value, err)
					}
				})
			}
			time.Sleep(2 * time.Second)
		}
		callers.Wait()
		if n, took := cache.computed.Load(), time.Since(began); n != 1 || took != 13*time.Second {
			t.Errorf("got %d computations in %v, want 1 in 13s", n, took)
		}
	})
}

// An emptyCache never has a value, and computes by calling itself.
type emptyCache func() (string, error)

func (emptyCache) Get(context.Context, string) (string, bool) { return "", false }

func (c emptyCache) ComputeAndStore(context.Context, string) (string, error) { return c() }

func TestAHungComputationBlocksNoLaterCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		loader := &Loader{Client: inMemory(t), Cache: emptyCache(func() (string, error) {
			if !hung.Swap(true) {
				<-t.Context().Done()
			}
			return "value", nil
		})}
		go loader.Load(t.Context(), "k")
		time.Sleep(6 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if got, err := loader.Load(ctx, "k"); got != "value" || err != nil {
			t.Errorf("got %q and %v, want the value", got, err)
		}
	})
}
