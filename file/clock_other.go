//go:build !linux && !darwin && !windows

package file

import (
	"fmt"
	"runtime"

	"github.com/pawlock/pawl/driver"
)

func newClock() (clock, error) {
	return clock{}, fmt.Errorf("%w: pawl knows no system-wide clock on %s", driver.ErrUnsupported, runtime.GOOS)
}
