//go:build unix

package proc

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
)

// Resolve looks up the command name in PATH, as a shell does. It returns its path, or a [*StartError].
func Resolve(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot):
		return path, nil // accept a relative entry in PATH, because the user has put it there
	case errors.Is(err, exec.ErrNotFound) && inPath(name):
		return "", &StartError{name, NotExecutable, "permission denied"}
	}
	return "", NotStarted(name, err)
}

// inPath reports whether a directory in PATH has a regular file called name, executable or not.
func inPath(name string) bool {
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && info.Mode().IsRegular() {
			return true
		}
	}
	return false
}

// CheckArgs returns nil, because Unix passes any argument unchanged.
func CheckArgs(path string, args []string) error { return nil }

// StoreApp returns false, because only Windows has Microsoft Store apps.
func StoreApp(path string) bool { return false }

// Shell returns the arguments that run script with sh.
func Shell(script string) []string { return []string{"sh", "-c", script} }

// PrepareShell does nothing, because sh needs no special quoting.
func PrepareShell(*exec.Cmd) {}
