//go:build windows

package windows

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// pawlAtConsole starts pawl on a console of its own. Writing the file ctrl-c presses that key.
func (a *account) pawlAtConsole(line string, args ...string) *invocation {
	args = childArgs("console", pawlCommand(line, args...).Args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flagNoWindow}
	return a.start(cmd)
}

func TestCtrlCLetsTheCommandCleanUpUnderTheLock(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	holder := a.pawlAtConsole("run job", childArgs("cleanup")...)
	a.started("worker")
	a.write("ctrl-c", "")
	a.started("cleanup")
	a.pawl("acquire -n job").exits(75)
	a.finish("cleanup")
	holder.exits(7)
	a.pawl("acquire -n job").exits(0)
}

func TestCtrlCLetsAWorkerCleanUpAfterItsWrapperHasExited(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	holder := a.pawlAtConsole("run --stop-timeout 1h job", childArgs("wrapper", "cleanup")...)
	wrapper := a.started("command")
	a.started("worker")
	a.write("ctrl-c", "")
	wrapper.wantExited(t, time.Minute)
	a.pawl("acquire -n job").exits(75)
	a.finish("cleanup")
	holder.exits(statusControlCExit)
}

func TestCtrlCStopsAWaiter(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("acquire --ttl 1h job").exits(0)
	waiter := a.pawlAtConsole("run job", childArgs("exit", "0")...)
	waiter.prints("waiting")
	a.write("ctrl-c", "")
	waiter.exits(130)
}
