// Package flock locks files between processes, and syncs them to disk.
package flock

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"time"
)

// Mode returns the mode for files in a directory whose mode is dir. Users who may write to the
// directory may read and write the files. Other users may not even read them, because a user who can
// read a file can also lock it, and so block everybody.
func Mode(dir fs.FileMode) fs.FileMode {
	switch {
	case dir&0o002 != 0:
		return 0o666
	case dir&0o020 != 0:
		return 0o660
	}
	return 0o600
}

// Lock waits until it has a shared or exclusive lock on f, or ctx is done. It polls instead of
// blocking in the kernel. Otherwise a process that is stopped while it holds the lock would tie up
// this process's threads.
func Lock(ctx context.Context, f *os.File, exclusive bool) error {
	for pause := 20 * time.Microsecond; ; pause = min(2*pause, 2*time.Millisecond) {
		ok, err := Try(f, exclusive)
		if err != nil {
			return &os.PathError{Op: "lock", Path: f.Name(), Err: err}
		}
		if ok {
			return nil
		}
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("the file %s is busy: %w", f.Name(), context.Cause(ctx))
		}
	}
}
