//go:build !windows && (!unix || solaris || illumos || aix)

package flock

import (
	"os"

	"github.com/pawlock/pawl/driver"
)

// Try returns ErrUnsupported: this system has no locks that belong to an open file.
func Try(*os.File, bool) (bool, error) { return false, driver.ErrUnsupported }

// Unlock does nothing.
func Unlock(*os.File) {}

// Open returns ErrUnsupported.
func Open(string, int) (*os.File, error) { return nil, driver.ErrUnsupported }

// Share returns ErrUnsupported.
func Share(*os.File, string) error { return driver.ErrUnsupported }

// SyncDir returns ErrUnsupported.
func SyncDir(string) error { return driver.ErrUnsupported }

// SyncData returns ErrUnsupported.
func SyncData(*os.File) error { return driver.ErrUnsupported }
