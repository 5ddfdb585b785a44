package neterr

import "syscall"

// Go defines ECONNRESET and EPIPE on Windows too, but no system call returns them.
const (
	errReset  = syscall.WSAECONNRESET
	errBroken = syscall.WSAECONNABORTED
)
