// Package cache shows how to prevent a cache stampede: among all processes, only one caller computes a
// missing value. Copy this file into your program.
package cache

import (
	"context"
	"time"

	"github.com/pawlock/pawl"
	"golang.org/x/sync/singleflight"
)

// A Cache is your own code, on a cache that all processes share.
type Cache interface {
	Get(ctx context.Context, key string) (value string, ok bool)
	ComputeAndStore(ctx context.Context, key string) (string, error)
}

// A Loader reads values through a cache. Use one for each cache in a process.
type Loader struct {
	Client *pawl.Client
	Cache  Cache

	flights singleflight.Group
}

// Load returns the value of key, and computes it if it is missing. Concurrent callers share one
// computation and its error. Cancelling ctx ends only this caller's wait. A panic in the computation
// terminates the process.
func (l *Loader) Load(ctx context.Context, key string) (string, error) {
	if value, ok := l.Cache.Get(ctx, key); ok {
		return value, nil
	}
	flight := l.flights.DoChan(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Minute) // it outlives the first caller
		defer cancel()
		defer context.AfterFunc(ctx, func() { l.flights.Forget(key) })() // later callers must not join a hung computation
		return fill(ctx, l.Client, l.Cache, key)
	})
	select {
	case result := <-flight:
		return result.Val.(string), result.Err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// fill computes the value, unless another process has stored it during the wait for the lock.
func fill(ctx context.Context, client *pawl.Client, cache Cache, key string) (value string, err error) {
	lock := client.With(pawl.Options{Wait: time.Minute, MaxHold: 5 * time.Minute}).Mutex("cache/" + key)
	err = lock.Do(ctx, func(ctx context.Context, _ *pawl.Lease) (err error) {
		var ok bool
		if value, ok = cache.Get(ctx, key); !ok {
			value, err = cache.ComputeAndStore(ctx, key)
		}
		return err
	})
	return value, err
}
