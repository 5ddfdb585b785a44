//go:build !linux

package testserver

import "os/exec"

// endWithTest does nothing, because only Linux can kill a server when the test process exits.
func endWithTest(*exec.Cmd) {}
