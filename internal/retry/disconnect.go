package retry

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/neterr"
)

// ErrDisconnected is the kind for [Mark] if a client library has its own error for a closed connection.
var ErrDisconnected = errors.New("the connection was closed")

// Disconnected reports whether a request failed because the peer had closed its connection.
// Servers and balancers close idle connections, and a client may notice only when it uses one.
// The store is then healthy, so even a call that does not wait repeats its request once.
func Disconnected(err error) bool {
	if err == nil || Hopeless(err) {
		return false
	}
	return errors.Is(err, ErrDisconnected) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || neterr.Dropped(err)
}

// IfDisconnected sends a read or a renewal, and repeats it once if its connection was closed.
func IfDisconnected[T any](ctx context.Context, request func() (T, error)) (T, error) {
	v, err := ChangeIfDisconnected(ctx, request)
	if second := SecondError(err); errors.Is(second, driver.ErrLost) {
		return v, second
	}
	return v, err
}

// ChangeIfDisconnected is like [IfDisconnected] for a request that creates or ends a claim. If the
// second copy does not succeed, the outcome stays unknown: the first copy may have ended the claim,
// or may still arrive and get the key.
func ChangeIfDisconnected[T any](ctx context.Context, request func() (T, error)) (T, error) {
	return repeatIf(ctx, request, Disconnected)
}

func repeatIf[T any](ctx context.Context, request func() (T, error), repeatable func(error) bool) (T, error) {
	v, first := request()
	if !repeatable(first) || ctx.Err() != nil {
		return v, first
	}
	v, second := request()
	if second == nil || errors.Is(first, driver.ErrRefused) {
		return v, second
	}
	return v, &repeatedError{first, second}
}

// ListIfDisconnected is b.List, which starts again once if its first result is a closed connection.
func ListIfDisconnected(ctx context.Context, b driver.Backend, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		first, again := true, false
		for h, err := range b.List(ctx, prefix) {
			if again = first && Disconnected(err); again || !yield(h, err) {
				break
			}
			first = false
		}
		if again {
			b.List(ctx, prefix)(yield)
		}
	}
}

// SecondError returns the error of the second copy, if err is that of a repeated request, or else nil.
func SecondError(err error) error {
	if e, ok := errors.AsType[*repeatedError](err); ok {
		return e.second
	}
	return nil
}

// A repeatedError is the unknown outcome of a request whose two copies both returned an error.
type repeatedError struct{ first, second error }

func (e *repeatedError) Error() string {
	if !e.failedTwice() {
		return e.first.Error()
	}
	return e.first.Error() + ", and the retry failed: " + withoutRefusal(e.second)
}

// Unwrap returns the causes, the latest first. None of them says what the store has done.
func (e *repeatedError) Unwrap() []error {
	if !e.failedTwice() {
		return []error{e.first}
	}
	return []error{Unknown(e.second), e.first}
}

// failedTwice is false if the second copy got a regular response, which says nothing about the first.
func (e *repeatedError) failedTwice() bool {
	return !errors.Is(e.second, driver.ErrHeld) && !errors.Is(e.second, driver.ErrLost)
}
