package backendtest

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// Pause returns the error of a store that grants no locks for d, as Redis after it has lost writes.
func Pause(d time.Duration) *driver.Pause {
	return &driver.Pause{Left: d, AtLeast: d, Reason: driver.PauseLost}
}
