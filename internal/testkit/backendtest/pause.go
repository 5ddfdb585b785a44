package backendtest

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A Pause is the error of a store that grants no locks for this long, as Redis after a restart.
type Pause time.Duration

func (p Pause) Error() string { return fmt.Sprintf("in quarantine for %v more", time.Duration(p)) }

// Unwrap returns [driver.ErrRefused].
func (p Pause) Unwrap() error { return driver.ErrRefused }

// Is marks the pause as one that ends by itself.
func (p Pause) Is(target error) bool { return target == retry.ErrEnding || target == retry.ErrPassing }

// PausedFor implements [retry.Pause].
func (p Pause) PausedFor() (atLeast, atMost time.Duration, ok bool) {
	return time.Duration(p), time.Duration(p), true
}
