package retry

import (
	"errors"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Unknown turns err into an unknown outcome, because an earlier copy of the request may have been
// executed. With errors.Is, the result matches everything that err matches, except the errors of
// package driver that mean that nothing was done.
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
	case driver.ErrRefused, driver.ErrUnsupported, driver.ErrInvalid, driver.ErrClosed, driver.ErrNoticeLimit:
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
