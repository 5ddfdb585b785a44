package retry

import (
	"errors"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// ErrNotSent marks a refusal that comes from a backend, and not from its store. Unlike other
// refusals, it does not show that the store responds.
var ErrNotSent = errors.New("the change was never sent")

// NotSent returns the refusal of a call that failed with err before it had sent anything that
// could take effect.
func NotSent(err error) error {
	return Mark(fmt.Errorf("%w: %w", driver.ErrRefused, err), ErrNotSent)
}
