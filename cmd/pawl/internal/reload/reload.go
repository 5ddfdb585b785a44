// Package reload holds values that a server reads from files, and rereads them on demand.
package reload

import "sync/atomic"

// A Value holds the latest successful result of Read. Get is safe to call concurrently with Load.
type Value[T any] struct {
	Read func() (*T, error)
	last atomic.Pointer[T]
}

// Load calls Read and stores the result. If Read fails, v keeps its previous value.
func (v *Value[T]) Load() error {
	next, err := v.Read()
	if err == nil {
		v.last.Store(next)
	}
	return err
}

// Get returns what was loaded last, or nil.
func (v *Value[T]) Get() *T { return v.last.Load() }
