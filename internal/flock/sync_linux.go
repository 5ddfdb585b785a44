package flock

import (
	"os"
	"syscall"
)

// SyncData flushes f's data and size to disk, but no other metadata. If a write only overwrites
// existing bytes, the flush therefore needs no commit of the file system's journal.
func SyncData(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if err != syscall.EINTR {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
