//go:build !windows

package inuse

import "time"

// Timeout is zero, because only Windows refuses to change a file that is open.
const Timeout time.Duration = 0

func maybeInUse(error) bool { return false }
