package testserver

import (
	"os"
	"syscall"
	"testing"
)

// memoryDir returns a temporary directory in /dev/shm, or on disk if that has too little room. Use it
// for servers that fsync each write, so that they don't slow each other down. The files survive a
// crash of the server.
func memoryDir(t testing.TB) string {
	t.Helper()
	const shm, enough = "/dev/shm", 4 << 30
	var fs syscall.Statfs_t
	if err := syscall.Statfs(shm, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < enough {
		return tempDir(t)
	}
	dir, err := os.MkdirTemp(shm, "pawl")
	if err != nil {
		return tempDir(t)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
