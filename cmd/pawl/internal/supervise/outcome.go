package supervise

import (
	"errors"
	"strconv"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// These say why a command was stopped. The details have been printed.
var (
	ErrLost    = errors.New("the lock was lost")
	ErrOverran = errors.New("the command ran too long")
)

// ErrNotKept means that too little was left of a lease to start the command.
var ErrNotKept = errors.New("could not keep it")

// An ExitError is how a command failed, or the signal that came before its start.
type ExitError struct{ proc.Exit }

// Error implements the error interface.
func (e *ExitError) Error() string { return "exit " + strconv.Itoa(e.Code) }
