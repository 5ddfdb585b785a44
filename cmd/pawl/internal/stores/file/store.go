// Package file has the CLI's support for locks in a directory: how to open it, and the checks of pawl
// doctor.
package file

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/storeurl"
)

// Store returns the file store's entry for the CLI's list of stores.
func Store() doctor.Store {
	return doctor.Store{
		Opener: file.Opener(), Checks: checks(), Run: examine,
		Unmade: func(u *storeurl.URL) bool { return !opening.Exists(u.Path) },
	}
}

type exam struct{ *doctor.Exam }

func examine(ctx context.Context, of *doctor.Exam) error {
	e := &exam{of}
	return e.file(ctx)
}

// Default returns the URL of the store that is used if none is given: the subdirectory pawl of
// XDG_STATE_HOME. That defaults to ~/.local/state, or to /var/lib for root.
func Default() (*storeurl.URL, error) {
	state := os.Getenv("XDG_STATE_HOME")
	switch {
	case filepath.IsAbs(state): // the XDG specification says to ignore a relative path
	case os.Geteuid() == 0:
		state = "/var/lib"
	default:
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, fmt.Errorf("there is no directory for the locks: %w (specify one with --url file:///dir)", err)
		}
		state = filepath.Join(home, ".local", "state")
	}
	dir, err := filepath.Abs(filepath.Join(state, "pawl"))
	if err != nil {
		return nil, err
	}
	return storeurl.Parse("file://"+percent.Encode(dir, "%?"), file.Opener())
}
