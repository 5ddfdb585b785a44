package pawl

import (
	"errors"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// Compare with these errors by errors.Is.
var (
	// ErrHeld: somebody else holds the lock. The [*HeldError] in it says who.
	ErrHeld = driver.ErrHeld

	// ErrLost: the lease ended before it was released. The [*LostError] in it says why.
	ErrLost = driver.ErrLost

	// ErrUnsupported: this store can't keep such a lock safely.
	ErrUnsupported = driver.ErrUnsupported

	// ErrInvalid: the caller made a mistake. The [*FieldError] in it names the field.
	ErrInvalid = driver.ErrInvalid

	// ErrReleased is the cause of the context of a lease that was released.
	ErrReleased = errors.New("pawl: the lease was released")

	// ErrClosed: this client, or the client of the store below it, has been closed.
	ErrClosed = driver.ErrClosed

	// ErrDeadlock: the code that wants the lock already runs inside a lease of the same
	// lock. It would wait for itself for ever.
	ErrDeadlock = errors.New("deadlock: this code already runs under a lease of that key, and would wait for itself")
)

// A HeldError says who holds the lock. errors.Is(err, ErrHeld) is true for it.
//
//	Holder Holder        // a claim in the way
//	Place  int           // in the queue, 1 is the next; 0 without a place there
//	Left   time.Duration // until that claim ends, unless it is renewed; negative if it never does
//	Last   uint64        // the number of the last token on the key, 0 if unknown
//	Now    time.Time     // the clock of the store
type HeldError = driver.HeldError

// A LostError says why a lease ended. errors.Is(err, ErrLost) is true for it.
//
//	Reason string  // "expired", "stolen", "forced", "deleted", "max-hold", "suspended" or "closed"
//	Notice *Notice // who forced it, and why; nil for every other reason
type LostError = driver.LostError

// A FieldError names the input that can't be used. errors.Is(err, ErrInvalid) is true for
// it.
//
//	Field string // as it is written in Go: "TTL", "Key"
//	Why   string // with the value, the bound, and what to do
type FieldError = driver.FieldError

// errNothingHeld is the error of all methods of a nil lease. A failed acquire returns
// nil, and some code defers the release before it looks at the error.
var errNothingHeld = fmt.Errorf("pawl: %w", &FieldError{Field: "Lease", Why: "is nil: nothing was acquired, and the error of that call says why"})

// An Error says which operation failed, on which key and in which store. Every
// error of a store reaches the caller inside exactly one Error.
type Error struct {
	Op      string // "acquire", "hold", "check", "renew", "downgrade", "detach", "resume", "release", "inspect", "list", "revoke"
	Key     string // empty for list of everything
	Backend string // name of the store
	Err     error
}

// Error implements the error interface.
func (e *Error) Error() string {
	return fmt.Sprintf("pawl: %s %q (%s): %v", e.Op, e.Key, e.Backend, e.Err)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// fail wraps err, once, before it leaves the package.
func (c *Client) fail(op, key string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Op: op, Key: key, Backend: c.traits.Name, Err: err}
}

// join is [errors.Join], but returns a single error as it is. Callers compare their own
// errors with ==, or look at their types.
func join(errs ...error) error {
	var only error
	for _, err := range errs {
		if only == nil {
			only = err
		} else if err != nil {
			return errors.Join(errs...)
		}
	}
	return only
}
