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

// execWord is the first argument of a pawl that is to become the command.
const execWord = "exec-with-own-pid"

// withOwnPID returns a command that sets variables to its process ID, and then becomes c.
// Go runs no code between fork and exec, and nobody knows the ID before the fork. So a second
// pawl starts in the command's place. /proc/self/exe is this program even after an upgrade.
func withOwnPID(c proc.Command, variables []string) proc.Command {
	if len(variables) > 0 {
		c.Args = append([]string{"pawl", execWord, strings.Join(variables, ","), c.Path}, c.Args...)
		c.Path = "/proc/self/exe"
	}
	return c
}

// Exec becomes the command, if args are those of a pawl that [Service.Prepare] has put in its place.
// It returns nil for other args, and a [*proc.StartError] if the command can't be started.
func Exec(args []string) error {
	if len(args) < 4 || args[0] != execWord {
		return nil
	}
	env := os.Environ()
	for name := range strings.SplitSeq(args[1], ",") {
		env = append(without(env, name), name+"="+strconv.Itoa(os.Getpid()))
	}
	// The command must die with the first pawl. Only the first thread has that setting, and exec
	// keeps only the calling thread.
	runtime.LockOSThread()
	err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0)
	if err == nil {
		err = syscall.Exec(args[2], args[3:], env)
	}
	return proc.NotStarted(args[3], err)
}
