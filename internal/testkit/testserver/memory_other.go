//go:build !linux

package testserver

import "testing"

// memoryDir returns an ordinary temporary directory. Only Linux has /dev/shm.
func memoryDir(t testing.TB) string {
	t.Helper()
	return tempDir(t)
}
