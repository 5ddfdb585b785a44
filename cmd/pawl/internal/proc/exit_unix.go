//go:build unix

package proc

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// The exit status of a command if nobody can know it any more.
const exitUnknown = syscall.WaitStatus(255 << 8)

func exitOf(status syscall.WaitStatus) Exit {
	if status.Signaled() {
		return Exit{Code: 128 + int(status.Signal()), Signal: status.Signal()}
	}
	return Exit{Code: status.ExitStatus()}
}

// Die ends this process as e did, by the same signal if the parent can see the
// difference. A shell script stops at Ctrl-C only if its command was ended by it. Die
// never returns.
func (e Exit) Die() {
	switch e.Signal {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGKILL:
		if os.Getpid() == 1 {
			break // the kernel keeps process 1 from its own signals
		}
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
		signal.Reset(e.Signal)
		if syscall.Kill(os.Getpid(), e.Signal) == nil {
			time.Sleep(time.Second) // the signal may reach another thread; ignored, it reaches none
		}
	}
	os.Exit(e.Code)
}
