//go:build !linux && !darwin && !windows

package flock

// Local treats every directory as local, because it can't find out on this system.
func Local(string) (name string, local bool) { return "", true }
