package lab

import "syscall"

// attributes makes the kernel kill the child if pawl dies. The child gets its own process group, so
// that terminal signals such as Ctrl-C don't reach it.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
