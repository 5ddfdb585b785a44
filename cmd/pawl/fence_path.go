package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// refuseAmbiguousState fails if the file that --state names depends on $PWD. The guard resolves ".."
// against $PWD, in which a shell keeps symlinks. systemd sets no $PWD, so there the same command
// starts from the real directory, and never sees the tokens in the shell's file.
func refuseAmbiguousState(state string) error {
	if filepath.IsAbs(state) || !strings.Contains(state, "..") {
		return nil
	}
	logical, err := os.Getwd() // $PWD, if that names the working directory
	if err != nil || logical != os.Getenv("PWD") {
		return nil
	}
	physical, err := filepath.EvalSymlinks(logical)
	if err != nil {
		return nil
	}
	used, other := filepath.Join(logical, state), filepath.Join(physical, state)
	if distinctDirectories(filepath.Dir(used), filepath.Dir(other)) {
		return usage("--state %s is %s here, but %s without the symlink in $PWD, as under systemd. "+
			"Checks that use different files can accept a stale token: pass the absolute path of the file with the highest tokens",
			plain.Quote(state), plain.Quote(used), plain.Quote(other))
	}
	return nil
}

// distinctDirectories reports whether a and b both exist, and are different directories.
func distinctDirectories(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil || !first.IsDir() {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && second.IsDir() && !os.SameFile(first, second)
}
