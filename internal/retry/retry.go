// Package retry decides which errors of a store are worth another request. It also marks
// errors with what that decision needs.
package retry

import (
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Hopeless reports whether a request that failed with err would fail again now.
func Hopeless(err error) bool { return driver.Final(err) || Denied(err) }

// Denied reports whether the store has not permitted a request.
func Denied(err error) bool { return errors.Is(err, fs.ErrPermission) }

// Rights remember one key on which the store has permitted an acquire. A client has one for all
// its waiters.
type Rights struct{ key atomic.Pointer[string] }

// A Wait judges the answers to one waiter.
//
// A server that is starting may deny everything, and so does one whose password has just
// changed. So a waiter bears denials for one TTL, if the store denies what it has permitted before.
type Wait struct {
	Rights *Rights
	Key    string
	TTL    time.Duration

	permitted bool          // the right was not missing from the start
	until     time.Duration // when the denials have lasted for a TTL; 0 before the first
}

// Note takes each answer to an acquire.
func (w *Wait) Note(err error) {
	if err != nil && !errors.Is(err, driver.ErrHeld) {
		return
	}
	w.permitted, w.until = true, 0
	if w.Rights.key.Load() == nil {
		w.Rights.key.Store(new(w.Key))
	}
}

// Hopeless reports whether the waiter has to give up after err. A user may lack the right to some
// keys only, so Hopeless may call inspect for another key that was permitted.
func (w *Wait) Hopeless(err error, now time.Duration, inspect func(key string) error) bool {
	if driver.Final(err) || !Denied(err) {
		return driver.Final(err)
	}
	if key := w.Rights.key.Load(); !w.permitted && key != nil {
		w.permitted = *key == w.Key || inspect(*key) != nil
	}
	if w.until == 0 {
		w.until = now + w.TTL
	}
	return !w.permitted || now >= w.until
}
