//go:build unix && !(linux && (amd64 || arm64))

package proc

import "syscall"

func noteSender(syscall.Signal) {}

// typed assumes that every signal came from the terminal, because the sender is unknown on this
// platform.
func typed(syscall.Signal) bool { return true }
