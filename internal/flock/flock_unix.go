//go:build unix && !solaris && !illumos && !aix

package flock

import (
	"os"
	"syscall"
)

// Try locks f if it can do so without waiting, and reports whether it did. The lock belongs to the
// open file and not to the process, so two goroutines that open the file separately exclude each other
// too.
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

// Unlock releases the lock on f.
func Unlock(f *os.File) { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) } // if this fails, closing f releases the lock

// Open opens the file at path. It follows no symbolic link, since another user may
// have put it there, and does not wait at a pipe. A new file is for its owner alone.
func Open(path string, flag int) (*os.File, error) {
	return os.OpenFile(path, flag|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
}

// Share makes f, a new file in dir, accessible to the users who may write to dir: see [Mode]. If the
// calling user is not a member of the directory's group, Share can't make that group the group of f,
// and the group gets no access.
func Share(f *os.File, dir string) error {
	parent, err := os.Stat(dir)
	if err != nil {
		return err
	}
	owner := parent.Sys().(*syscall.Stat_t)
	// If root creates f, make the directory's owner the owner of f. Otherwise that user could not open f
	// after pawl has run as root.
	if os.Geteuid() == 0 {
		_ = f.Chown(int(owner.Uid), -1)
	}
	mode := Mode(parent.Mode())
	if mode == 0o660 && f.Chown(-1, int(owner.Gid)) != nil {
		mode = 0o600
	}
	return f.Chmod(mode)
}

// SyncDir syncs the entries of dir to disk, so that creations, renames and removals survive a crash.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
