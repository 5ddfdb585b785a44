//go:build unix && !linux

package main

import "testing"

// resident returns 0, because it can't be measured without /proc.
func resident(*testing.T, string, string) int64 { return 0 }
