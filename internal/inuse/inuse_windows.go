package inuse

import (
	"errors"
	"syscall"
	"time"
)

// Timeout is how long [Retry] waits for a file.
const Timeout = 2 * time.Second

const errorSharingViolation = syscall.Errno(32)

// maybeInUse can't be sure, because a rename onto an open file fails like one without permission.
func maybeInUse(err error) bool {
	return errors.Is(err, syscall.ERROR_ACCESS_DENIED) || errors.Is(err, errorSharingViolation)
}
