// Package listing prints the locks of a store: once for pawl ls, and as they change for pawl watch.
package listing

import (
	"cmp"
	"context"
	"io"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/driver"
)

// A Survey is a store, and where its locks are printed.
type Survey struct {
	Backend driver.Backend
	Name    string // of the store, without password
	Out     io.Writer
	Style   console.Style
	Say     func(format string, args ...any) // a message
	Note    func(format string, args ...any) // a message that may be left out

	LockName func(stored string) string // removes the store's prefix from a name, for a hint; may be nil
}

// A StoreError comes from the store. Any other error of a Survey comes from Out.
type StoreError struct{ Err error }

// Error implements the error interface.
func (e StoreError) Error() string { return e.Err.Error() }

// look calls f, which asks the store, and bounds how long it takes.
func look(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	return f(ctx)
}

// each calls f with each holder of the locks that begin with prefix, until f returns
// false. If a lock can't be read, f gets an error, and a Holder with only the Key. The
// first answer must come soon. After that each takes as long as it needs.
func (s Survey) each(prefix string, f func(pawl.Holder, error) bool) error {
	err := look(func(ctx context.Context) error {
		_, err := s.Backend.Inspect(ctx, cmp.Or(prefix, "pawl"), 0)
		if storeerror.Unanswered(err) || ctx.Err() != nil {
			return err
		}
		return nil // List tells what else is wrong
	})
	if err != nil {
		return err
	}
	for h, err := range s.Backend.List(context.Background(), prefix) {
		if err != nil && h.Key == "" {
			return err
		}
		if (err != nil || h.Held) && !f(h, err) {
			return nil
		}
	}
	return nil
}

// countWaiters returns how many wait for each lock.
func (s Survey) countWaiters(holders []pawl.Holder) (map[string]int, error) {
	waiting := map[string]int{}
	for _, h := range holders {
		if _, ok := waiting[h.Key]; ok {
			continue
		}
		n, err := s.waitersOf(h.Key)
		if err != nil {
			return nil, StoreError{err}
		}
		waiting[h.Key] = n
	}
	return waiting, nil
}

// waitersOf returns how many wait for key. Each call has its own timeout, because many round trips
// to a distant store add up to more than one timeout.
func (s Survey) waitersOf(key string) (waiting int, err error) {
	err = look(func(ctx context.Context) error {
		state, err := s.Backend.Inspect(ctx, key, 1)
		waiting = state.Waiting
		return err
	})
	return waiting, err
}
