package file

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// A DamageError reports a corrupt record file. Its key can't be locked until you move the file away.
// The error matches driver.ErrRefused with errors.Is, and [driver.Final] returns true for it.
type DamageError struct {
	Path string // the path of the damaged file
	Why  string
}

// Error implements the error interface.
func (e *DamageError) Error() string {
	aside := filepath.Join(filepath.Dir(e.Path), "damaged-"+filepath.Base(e.Path))
	quotes := strings.NewReplacer(`'`, `'\''`)
	return fmt.Sprintf("the lock record %s is damaged (%s), so its holders are unknown: "+
		"stop all programs that use it, or wait for the longest of their TTLs; then move the file away (mv '%s' '%s')",
		e.Path, e.Why, quotes.Replace(e.Path), quotes.Replace(aside))
}

// Unwrap returns driver.ErrRefused, for errors.Is.
func (e *DamageError) Unwrap() error { return driver.ErrRefused }

// Is reports whether target is driver.ErrUnsupported, which marks the error as not retryable.
func (e *DamageError) Is(target error) bool { return target == driver.ErrUnsupported }
