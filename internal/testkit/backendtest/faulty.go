// Package backendtest provides backends that fail or respond late, for testing the code that uses a
// backend.
package backendtest

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// An Op is a kind of request.
type Op string

// The requests of driver.Backend.
const (
	Acquire Op = "acquire"
	Wait    Op = "wait"
	Renew   Op = "renew"
	Release Op = "release"
	Revoke  Op = "revoke"
	Inspect Op = "inspect"
	List    Op = "list"
)

// A Faulty wraps a backend, and lets a test delay, fail or replace its methods. Set its fields only
// while no request is in flight. Fail and Heal may be called at any time.
type Faulty struct {
	driver.Backend

	// Before runs before each request. If it returns an error, the request is not executed.
	Before Hook
	// After runs after each request except List. If it returns an error, that replaces the response.
	After Hook

	// If set, these replace the methods of Backend.
	OnAcquire func(context.Context, driver.Claim) (driver.Grant, error)
	OnWait    func(context.Context, driver.Claim, *driver.HeldError) error
	OnRenew   func(context.Context, driver.Claim) (driver.Grant, error)
	OnRelease func(context.Context, driver.Claim) error

	failure atomic.Pointer[Hook]
}

// A Hook delays a request, or makes it fail.
type Hook func(ctx context.Context, op Op) error

// Sleep returns a hook that delays requests of the given kinds by d, ignoring their context. Without
// ops, it delays all requests.
func Sleep(d time.Duration, ops ...Op) Hook {
	return only(ops, func(context.Context, Op) error {
		time.Sleep(d)
		return nil
	})
}

func only(ops []Op, h Hook) Hook {
	return func(ctx context.Context, op Op) error {
		if len(ops) > 0 && !slices.Contains(ops, op) {
			return nil
		}
		return h(ctx, op)
	}
}

// Fail makes requests of the given kinds return err without being executed, until Heal is called.
// Without ops, all requests fail.
func (f *Faulty) Fail(err error, ops ...Op) {
	h := only(ops, func(context.Context, Op) error { return err })
	f.failure.Store(&h)
}

// Heal undoes Fail.
func (f *Faulty) Heal() { f.failure.Store(nil) }

// Failing reports whether Fail is in effect.
func (f *Faulty) Failing() bool { return f.failure.Load() != nil }

// Acquire implements driver.Backend.
func (f *Faulty) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return call(ctx, f, Acquire, func() (driver.Grant, error) {
		if f.OnAcquire != nil {
			return f.OnAcquire(ctx, c)
		}
		return f.Backend.Acquire(ctx, c)
	})
}

// Wait implements driver.Backend.
func (f *Faulty) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	return f.do(ctx, Wait, func() error {
		if f.OnWait != nil {
			return f.OnWait(ctx, c, h)
		}
		return f.Backend.Wait(ctx, c, h)
	})
}

// Renew implements driver.Backend.
func (f *Faulty) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return call(ctx, f, Renew, func() (driver.Grant, error) {
		if f.OnRenew != nil {
			return f.OnRenew(ctx, c)
		}
		return f.Backend.Renew(ctx, c)
	})
}

// Release implements driver.Backend.
func (f *Faulty) Release(ctx context.Context, c driver.Claim) error {
	return f.do(ctx, Release, func() error {
		if f.OnRelease != nil {
			return f.OnRelease(ctx, c)
		}
		return f.Backend.Release(ctx, c)
	})
}

// Revoke implements driver.Backend.
func (f *Faulty) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	return f.do(ctx, Revoke, func() error { return f.Backend.Revoke(ctx, key, id, n) })
}

// Inspect implements driver.Backend.
func (f *Faulty) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	return call(ctx, f, Inspect, func() (driver.State, error) { return f.Backend.Inspect(ctx, key, q) })
}

// List implements driver.Backend.
func (f *Faulty) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		if err := f.admit(ctx, List); err != nil {
			yield(driver.Holder{}, err)
			return
		}
		f.Backend.List(ctx, prefix)(yield)
	}
}

func (f *Faulty) do(ctx context.Context, op Op, request func() error) error {
	_, err := call(ctx, f, op, func() (struct{}, error) { return struct{}{}, request() })
	return err
}

func call[T any](ctx context.Context, f *Faulty, op Op, request func() (T, error)) (T, error) {
	var none T
	if err := f.admit(ctx, op); err != nil {
		return none, err
	}
	answer, err := request()
	if f.After != nil {
		if err := f.After(ctx, op); err != nil {
			return none, err
		}
	}
	return answer, err
}

func (f *Faulty) admit(ctx context.Context, op Op) error {
	if fail := f.failure.Load(); fail != nil {
		if err := (*fail)(ctx, op); err != nil {
			return err
		}
	}
	if f.Before != nil {
		return f.Before(ctx, op)
	}
	return nil
}
