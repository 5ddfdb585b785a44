// Package retry decides which errors of a store are worth another request. The core and
// package serve share it.
package retry

import (
	"errors"
	"io/fs"

	"github.com/pawlock/pawl/driver"
)

// Hopeless reports whether a request that failed with err would fail again.
func Hopeless(err error) bool {
	return driver.Final(err) || errors.Is(err, fs.ErrPermission)
}
