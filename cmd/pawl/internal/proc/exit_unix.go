//go:build unix

package proc

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// exitUnknown is the status that is reported for a command whose real status is lost.
const exitUnknown = syscall.WaitStatus(255 << 8)

func exitOf(status syscall.WaitStatus) Exit {
	if status.Signaled() {
		return Exit{Code: 128 + int(status.Signal()), Signal: status.Signal()}
	}
	return Exit{Code: status.ExitStatus()}
}

// Die exits this process the same way as e, and never returns. For SIGINT, SIGTERM, SIGHUP and SIGKILL
// it kills itself with the same signal, because the parent can act on the difference: a shell script
// stops on Ctrl-C only if its command died from SIGINT.
func (e Exit) Die() {
	switch e.Signal {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGKILL:
		if os.Getpid() == 1 {
			break // the kernel does not let PID 1 kill itself with a signal
		}
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
		signal.Reset(e.Signal)
		if syscall.Kill(os.Getpid(), e.Signal) == nil {
			// The signal may be delivered to another thread, so give it time to kill the process. If the
			// signal is ignored, os.Exit below ends the process instead.
			time.Sleep(time.Second)
		}
	}
	os.Exit(e.Code)
}
