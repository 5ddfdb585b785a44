//go:build !linux

package fencefile

import "os"

// keepACL does nothing: a new file inherits its ACL from its directory.
func keepACL(*os.File, string) error { return nil }
