package roll

import (
	"errors"

	"github.com/pawlock/pawl/driver"
)

// A PausedError is the refusal of a master that grants nothing yet. Its times count from the refusal.
type PausedError struct{ Pause }

func (e *PausedError) Error() string { return "in quarantine: " + e.Why }
func (e *PausedError) Unwrap() error { return driver.ErrRefused }

// An UnknownMasterError is the ID of a master that has rejected the client's tickets.
type UnknownMasterError string

func (UnknownMasterError) Error() string {
	return "refused, nothing was done: the server has been replaced"
}
func (UnknownMasterError) Unwrap() error { return driver.ErrRefused }

// errOvertaken leaves the outcome unknown, so the caller asks again with the same claim ID.
var errOvertaken = errors.New("the server was replaced while its response was on the way")

// errAbandoned means that the client has stopped waiting for a heartbeat or greeting.
var errAbandoned = errors.New("the request got no response")
