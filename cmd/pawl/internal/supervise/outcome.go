package supervise

import (
	"errors"
	"strconv"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// These errors say why pawl stopped a command. The job has already printed the details.
var (
	ErrLost    = errors.New("the lock was lost")
	ErrOverran = errors.New("the command ran too long")
)

// ErrLeftovers means that the command has succeeded, but that the lock was released while its processes
// were still running. The job has already named them.
var ErrLeftovers = errors.New("the command has left processes running")

// ErrNotKept means that the command was not started because its lease had too little time left.
var ErrNotKept = errors.New("could not keep it")

// An ExitError has the exit status of a failed command, or the signal that pawl received before
// it could start the command, or while it waited for the command's processes.
type ExitError struct{ proc.Exit }

// Error implements the error interface.
func (e *ExitError) Error() string { return "exit " + strconv.Itoa(e.Code) }
