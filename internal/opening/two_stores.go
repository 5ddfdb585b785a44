package opening

import (
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// A TwoStoresError refuses a URL whose hosts lead to two stores.
type TwoStoresError struct {
	What string // names two of the hosts
	Do   string // how to mend the URL
}

// Error implements error.
func (e *TwoStoresError) Error() string { return fmt.Sprintf("%v: %s: %s", e.Unwrap(), e.What, e.Do) }

// Unwrap returns [driver.ErrUnsupported].
func (*TwoStoresError) Unwrap() error { return driver.ErrUnsupported }
