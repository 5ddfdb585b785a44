// Package doubt marks the failure of a request of which an earlier copy may have been carried out.
package doubt

import (
	"errors"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Wrap returns err as an unknown outcome. For errors.Is the result is all that err is, except
// the errors of package driver which say that nothing was done.
func Wrap(err error) error {
	if !errors.Is(err, driver.ErrRefused) && !driver.Final(err) {
		return err
	}
	return unknown{err}
}

type unknown struct{ err error }

func (u unknown) Error() string {
	return "the request may have been carried out, and the next one failed: " + strings.ReplaceAll(u.err.Error(), driver.ErrRefused.Error()+": ", "")
}

func (u unknown) Is(target error) bool {
	switch target {
	case driver.ErrRefused, driver.ErrUnsupported, driver.ErrInvalid, driver.ErrClosed:
		return false
	}
	return errors.Is(u.err, target)
}

func (u unknown) As(target any) bool { return errors.As(u.err, target) }
