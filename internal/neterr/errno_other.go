//go:build !windows

package neterr

import "syscall"

const (
	errReset  = syscall.ECONNRESET
	errBroken = syscall.EPIPE
)
