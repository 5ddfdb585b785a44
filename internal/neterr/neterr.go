// Package neterr recognises network errors that have different numbers on Windows.
package neterr

import "errors"

// Reset reports whether the peer has reset the connection.
func Reset(err error) bool { return errors.Is(err, errReset) }

// Dropped reports whether the peer has reset the connection, or had closed it before a write.
func Dropped(err error) bool { return Reset(err) || errors.Is(err, errBroken) }
