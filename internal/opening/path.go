package opening

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/storeurl"
)

// LocalPath checks a URL that names a file or a directory.
func LocalPath(u *storeurl.URL) error {
	switch {
	case u.RawPath == "":
		return errors.New("it needs an absolute path after the ://")
	case u.RawPath[0] != '/':
		return fmt.Errorf("a %s URL has three slashes, %s: it names no host", u.Scheme, u.Kind().Form)
	}
	u.RawPath = percent.Encode(u.Path, "%?")
	return nil
}

// Database checks a URL whose path names a database.
func Database(u *storeurl.URL) error {
	if u.Path == "" {
		return fmt.Errorf("it lacks the name of the database: %s://host/NAME", u.Scheme)
	}
	u.RawPath = "/" + percent.Encode(u.Path, "%?@")
	return nil
}

// WithoutDriver drops the driver from a scheme such as postgresql+psycopg.
func WithoutDriver(text string) string { return withDriver.ReplaceAllString(text, "$1://") }

var withDriver = regexp.MustCompile(`^(\w+)\+\w+://`)
