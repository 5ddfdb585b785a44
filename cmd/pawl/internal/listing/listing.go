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

// each calls f for each holder of a lock whose key begins with prefix, until f returns false. For an
// unreadable lock, f gets an error and a Holder with only the Key.
//
// The listing has no timeout. To detect a store that does not respond, a single Inspect request with a
// timeout precedes it.
func (s Survey) each(prefix string, f func(pawl.Holder, error) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	_, err := s.Backend.Inspect(ctx, cmp.Or(prefix, "pawl"), driver.Query{AllowStale: true})
	if err != nil && (storeerror.Unanswered(err) || ctx.Err() != nil) {
		return err // if the store has responded, List reports its error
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
