//go:build unix && !solaris && !illumos && !aix

package flock

import (
	"os"
	"syscall"
)

// Try takes the lock of f if it is free. The lock belongs to the open file,
// not to the process: two goroutines exclude each other, too.
func Try(f *os.File, exclusive bool) (bool, error) {
	how := syscall.LOCK_SH
	if exclusive {
		how = syscall.LOCK_EX
	}
	for {
		switch err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB); err {
		case nil:
			return true, nil
		case syscall.EWOULDBLOCK:
			return false, nil
		case syscall.EINTR:
		default:
			return false, err
		}
	}
}

// Unlock gives back the lock of f.
func Unlock(f *os.File) { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) } // closing it will do

// Open opens the file at path. It follows no symbolic link, since another user may
// have put it there, and does not wait at a pipe. A new file is for its owner alone.
func Open(path string, flag int) (*os.File, error) {
	return os.OpenFile(path, flag|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
}

// Share gives f, a new file in dir, to those who may write to dir: see [Mode]. A
// group that the caller is not in, and can't give the file to, is left out.
func Share(f *os.File, dir string) error {
	parent, err := os.Stat(dir)
	if err != nil {
		return err
	}
	owner := parent.Sys().(*syscall.Stat_t)
	if os.Geteuid() == 0 { // else a run as root would lock the user out whose directory it is
		_ = f.Chown(int(owner.Uid), -1)
	}
	mode := Mode(parent.Mode())
	if mode == 0o660 && f.Chown(-1, int(owner.Gid)) != nil {
		mode = 0o600
	}
	return f.Chmod(mode)
}

// SyncDir brings to disk what was created, renamed and removed in dir.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
