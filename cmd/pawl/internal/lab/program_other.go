//go:build unix && !linux

package lab

import "syscall"

// attributes gives the child its own process group, so that terminal signals such as Ctrl-C don't
// reach it. Unlike on Linux, the child survives if pawl is killed.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
