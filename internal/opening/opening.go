// Package opening has what the openers of several stores share.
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

// DialTimeout bounds one attempt to connect. The core tries again.
const DialTimeout = 2 * time.Second

// TLSConfig returns nil if the scheme of u has no TLS.
func TLSConfig(u *storeurl.URL) (*tls.Config, error) {
	if !u.Secure() {
		return nil, nil
	}
	return u.TLS.Config()
}

// Connect makes the Connect of an opener.
func Connect[T any](dial func(*storeurl.URL) (T, error)) func(*storeurl.URL) (any, error) {
	return func(u *storeurl.URL) (any, error) {
		client, err := dial(u)
		if err != nil {
			return nil, err
		}
		return client, nil
	}
}

// Client returns the client that o connects for u. The caller closes it.
func Client[T any](o storeurl.Opener, u *storeurl.URL) (client T, err error) {
	c, err := o.Connect(u)
	if err != nil {
		return client, err
	}
	return c.(T), nil
}

// Own returns b with a Close that also closes owned.
func Own(b driver.Backend, owned ...io.Closer) driver.Backend { return &owner{b, owned} }

// An owner also closes the clients that were made for its backend.
type owner struct {
	driver.Backend
	owned []io.Closer
}

// Close implements driver.Backend.
func (o owner) Close() error {
	return errors.Join(o.Backend.Close(), CloseAll(o.owned))
}

// CloseAll closes a backend before its client, which comes before it.
func CloseAll(list []io.Closer) error {
	var errs []error
	for _, c := range slices.Backward(list) {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
