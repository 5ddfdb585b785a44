// Package reload keeps what a server has read from files, and reads it again on demand.
package reload

import "sync/atomic"

// A Value is the last good result of Read. Requests may use it while it is loaded.
type Value[T any] struct {
	Read func() (*T, error)
	last atomic.Pointer[T]
}

// Load calls Read. If that fails, v stays as it is.
func (v *Value[T]) Load() error {
	next, err := v.Read()
	if err == nil {
		v.last.Store(next)
	}
	return err
}

// Get returns what was loaded last, or nil.
func (v *Value[T]) Get() *T { return v.last.Load() }
