package flock

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"unsafe"
)

const (
	lockFailImmediately = 1
	lockExclusive       = 2
	errorLockViolation  = syscall.Errno(33)
)

// byteFarOut returns the offset of the byte to lock, which is far beyond the end of the file. Windows
// locks are mandatory, so locking a byte that has data would keep other processes from reading it.
func byteFarOut() *syscall.Overlapped { return &syscall.Overlapped{OffsetHigh: 0x40000000} }

func kernel32(name string) *syscall.LazyProc { return syscall.NewLazyDLL("kernel32.dll").NewProc(name) }

// Try locks f if it can do so without waiting, and reports whether it did. The lock belongs to the
// open file and not to the process, so two goroutines that open the file separately exclude each other
// too.
func Try(f *os.File, exclusive bool) (bool, error) {
	flags := uintptr(lockFailImmediately)
	if exclusive {
		flags |= lockExclusive
	}
	ok, _, err := kernel32("LockFileEx").Call(f.Fd(), flags, 0, 1, 0, uintptr(unsafe.Pointer(byteFarOut())))
	switch {
	case ok != 0:
		return true, nil
	case err == errorLockViolation || err == syscall.ERROR_IO_PENDING:
		return false, nil
	}
	return false, err
}

// Unlock releases the lock on f.
func Unlock(f *os.File) {
	_, _, _ = kernel32("UnlockFileEx").Call(f.Fd(), 0, 1, 0, uintptr(unsafe.Pointer(byteFarOut()))) // if this fails, closing f releases the lock
}

// Open opens the file at path. As on Unix, the file can be removed while it is open.
// Windows allows that only if all who have it open have asked for FILE_SHARE_DELETE.
// A Root asks for that, and os.OpenFile does not.
func Open(path string, flag int) (*os.File, error) {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	f, err := dir.OpenFile(filepath.Base(path), flag, 0o600)
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		failed.Path = path // a Root leaves the directory out
	}
	return f, err
}

// Share does nothing: a new file inherits its permissions from its directory.
func Share(*os.File, string) error { return nil }

// SyncDir flushes the entries of dir, so that a rename survives a power loss. That takes permission to write
// to dir, and not every file system can do it. The journal of NTFS is then the only protection.
func SyncDir(dir string) error {
	if d, err := os.OpenFile(dir, os.O_WRONLY|syscall.FILE_FLAG_BACKUP_SEMANTICS, 0); err == nil {
		_ = d.Sync()
		d.Close()
	}
	return nil
}

// SyncData flushes f to disk.
func SyncData(f *os.File) error { return f.Sync() }
