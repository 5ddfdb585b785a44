// Package periodtest helps tests that need a Once with a given period.
package periodtest

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// Interval returns the interval for which a store with exact TTLs keeps the key for period.
func Interval(period time.Duration) time.Duration {
	return period + (period / 11).Truncate(time.Millisecond)
}

// IntervalOn returns an interval for which a store with the traits t keeps the key for period, rounded
// up to a TTL that it supports.
func IntervalOn(t driver.Traits, period time.Duration) time.Duration {
	if period.Truncate(t.TTLStep) < period {
		period = period.Truncate(t.TTLStep) + t.TTLStep
	}
	return max(Interval(period), period+t.LateExpiry)
}
