//go:build !linux

package doctor

// InMemory reports whether path is on a file system that a reboot empties. It detects that only on Linux.
func InMemory(path string) bool { return false }
