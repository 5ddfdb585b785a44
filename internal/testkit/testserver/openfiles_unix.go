//go:build unix

package testserver

import (
	"math"
	"syscall"
)

// openFileLimit returns how many files the process may open. Go has already raised it to the hard limit.
func openFileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
