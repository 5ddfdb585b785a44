//go:build !linux

package proc

// Sweep returns false, because only on Linux a guard starts this program.
func Sweep([]string) bool { return false }
