// Package opening has the helpers that several stores' URL openers share.
package opening

import (
	"crypto/tls"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// ConnectTimeout is the timeout of one connection attempt. Package pawl retries after it.
const ConnectTimeout = 2 * time.Second

// TLSConfig returns u's TLS configuration, or nil if its scheme does not use TLS.
func TLSConfig(u *storeurl.URL) (*tls.Config, error) {
	if !u.Secure() {
		return nil, nil
	}
	return u.TLS.Config()
}

// Connect wraps the function dial, which returns a T, in a function that returns any, as the field
// Connect of a [storeurl.Opener] requires.
func Connect[T any](dial func(*storeurl.URL) (T, error)) func(*storeurl.URL) (any, error) {
	return func(u *storeurl.URL) (any, error) {
		client, err := dial(u)
		if err != nil {
			return nil, err
		}
		return client, nil
	}
}

// Client calls o.Connect for u, and returns the client as a T. The caller must close it.
func Client[T any](o storeurl.Opener, u *storeurl.URL) (client T, err error) {
	c, err := o.Connect(u)
	if err != nil {
		return client, err
	}
	return c.(T), nil
}

// Own returns a wrapper of b whose Close also closes the given closers, such as the clients that were
// created for b.
func Own(b driver.Backend, owned ...io.Closer) driver.Backend { return &owner{b, owned} }

// An owner is a backend whose Close also closes the clients that were created for it.
type owner struct {
	driver.Backend
	owned []io.Closer
}

// Close implements driver.Backend.
func (o owner) Close() error {
	return errors.Join(o.Backend.Close(), CloseAll(o.owned))
}

// CloseAll closes everything in list, in reverse order. List a client before its backend, so that the
// backend is closed first.
func CloseAll(list []io.Closer) error {
	var errs []error
	for _, c := range slices.Backward(list) {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
