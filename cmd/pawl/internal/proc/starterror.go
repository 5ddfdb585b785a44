package proc

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"syscall"
)

// The exit codes that shells use for a command that could not be started.
const (
	NotExecutable = 126
	NotFound      = 127
)

// A StartError says why a command can't be started.
type StartError struct {
	Name string // the command's name, as the user gave it
	Code int    // NotExecutable or NotFound
	Why  string
}

// Error implements the error interface.
func (e *StartError) Error() string { return fmt.Sprintf("cannot run %q: %s", e.Name, e.Why) }

// NotStarted converts err, from looking up or starting the command name, into a [*StartError].
func NotStarted(name string, err error) *StartError {
	missing := errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && isShellSyntax(name):
		return &StartError{withoutValue(name), NotFound, "command not found; " + shellAdvice()}
	case errors.Is(err, exec.ErrNotFound):
		return &StartError{name, NotFound, "command not found"}
	case errors.Is(err, fs.ErrNotExist):
		return &StartError{name, NotFound, "no such file (or its interpreter is missing)"}
	case errors.Is(err, syscall.ENOEXEC):
		return &StartError{name, NotExecutable, "not an executable format (a script needs a #! line)"}
	}
	var number syscall.Errno
	if errors.As(err, &number) {
		return &StartError{name, NotExecutable, number.Error()}
	}
	return &StartError{name, NotExecutable, err.Error()}
}
