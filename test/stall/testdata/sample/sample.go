package sample

import "time"

// Age reads the clock twice, and assumes that no time passes in between.
func Age() time.Duration {
	now := time.Now()
	return time.Since(now)
}
