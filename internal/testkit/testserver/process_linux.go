package testserver

import (
	"os/exec"
	"syscall"
)

// endWithTest makes the kernel kill the server when the test process exits, even if that is killed.
// Call it before cmd.Start.
func endWithTest(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
