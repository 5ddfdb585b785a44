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

// A Survey lists or watches the locks in one store, and prints them to Out.
type Survey struct {
	Backend driver.Backend
	Name    string // the store's name in messages, without a password
	Out     io.Writer
	Style   console.Style
	Say     func(format string, args ...any) // prints a message
	Note    func(format string, args ...any) // prints a non-essential message, which may be suppressed

	LockName func(stored string) string // removes the store's prefix from a name, for a hint; may be nil
}

// A StoreError wraps an error from the store. Every other error that a Survey returns comes from
// writing to Out.
type StoreError struct{ Err error }

// Error implements the error interface.
func (e StoreError) Error() string { return e.Err.Error() }

// look calls f, which queries the store, with a timeout.
func look(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	return f(ctx)
}

// each calls f for each holder of a lock whose key begins with prefix, until f returns false. For an
// unreadable lock, f gets an error and a Holder with only the Key.
//
// The listing has no timeout. To detect a store that does not respond, a single Inspect request with a
// timeout precedes it.
func (s Survey) each(prefix string, f func(pawl.Holder, error) bool) error {
	err := look(func(ctx context.Context) error {
		_, err := s.Backend.Inspect(ctx, cmp.Or(prefix, "pawl"), driver.Query{AllowStale: true})
		if storeerror.Unanswered(err) || ctx.Err() != nil {
			return err
		}
		return nil // the store responded; Backend.List below will report any other error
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

// countWaiters returns a map from the key of each holder to the number of waiters for that key.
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
		state, err := s.Backend.Inspect(ctx, key, driver.Query{Limit: 1, AllowStale: true})
		waiting = state.Waiting
		return err
	})
	return waiting, err
}
