package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/pawlock/pawl/internal/inuse"
)

// replaceFile lets write fill a temporary file with mode 0600, and renames it to name. A reader
// sees the old file or the new one. The pattern is for [os.CreateTemp].
func replaceFile(ctx context.Context, name, pattern string, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(name), pattern)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f), f.Close()); err == nil {
		err = inuse.Retry(ctx, func() error { return os.Rename(f.Name(), name) })
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}
