package retry

import (
	"errors"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Unknown returns err as an unknown outcome, because an earlier copy of the request may have been
// carried out. For errors.Is the result is all that err is, except the errors of package driver
// which say that nothing was done.
func Unknown(err error) error {
	if !errors.Is(err, driver.ErrRefused) && !driver.Final(err) {
		return err
	}
	return unknown{err}
}

type unknown struct{ err error }

func (u unknown) Error() string {
	return "the request may have taken effect, and its retry failed: " + withoutRefusal(u.err)
}

func (u unknown) Is(target error) bool {
	switch target {
	case driver.ErrRefused, driver.ErrUnsupported, driver.ErrInvalid, driver.ErrClosed:
		return false
	}
	return errors.Is(u.err, target)
}

func (u unknown) As(target any) bool { return errors.As(u.err, target) }

// withoutRefusal returns the text of err without the statement that nothing was done.
func withoutRefusal(err error) string {
	refusal := driver.ErrRefused.Error()
	return strings.NewReplacer(refusal+": ", "", refusal, "refused").Replace(err.Error())
}
