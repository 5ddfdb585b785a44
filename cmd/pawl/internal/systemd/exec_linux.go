package systemd

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// execWord is the first argument of a pawl process whose only job is to exec the command.
const execWord = "exec-with-own-pid"

// withOwnPID wraps c, so that each of the given environment variables contains the command's own process
// ID. The ID is unknown before the fork, and Go runs no code between fork and exec. The wrapper is
// therefore a second pawl process, which sets the variables and then execs c. The wrapper is started as
// /proc/self/exe, which is this binary even after an upgrade.
func withOwnPID(c proc.Command, variables []string) proc.Command {
	if len(variables) > 0 {
		c.Args = append([]string{"pawl", execWord, strings.Join(variables, ","), c.Path}, c.Args...)
		c.Path = "/proc/self/exe"
	}
	return c
}

// Exec replaces this process with the command, if args are those of the wrapper that [Service.Prepare]
// sets up. It returns nil for any other args, and a [*proc.StartError] if the command can't be
// started.
func Exec(args []string) error {
	if len(args) < 4 || args[0] != execWord {
		return nil
	}
	env := os.Environ()
	for name := range strings.SplitSeq(args[1], ",") {
		env = append(without(env, name), name+"="+strconv.Itoa(os.Getpid()))
	}
	// The command must die with the parent pawl process, so it needs a parent-death signal. That is a
	// setting of each thread, and only the main thread has inherited it. Exec keeps only the calling
	// thread, which may be a different one, so set the signal again on the calling thread.
	runtime.LockOSThread()
	err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0)
	if err == nil {
		err = syscall.Exec(args[2], args[3:], env)
	}
	return proc.NotStarted(args[3], err)
}
