//go:build unix

package proc

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// WarnsBeforeKill says whether [Tree.Stop] can ask processes to exit before it kills them.
const WarnsBeforeKill = true

// SignalName returns a name such as SIGTERM, or "" if s has none.
func SignalName(s syscall.Signal) string { return unix.SignalName(s) }

// Catch returns a channel that receives the signals that pawl forwards to a command, and any signals that
// the caller passes in addition.
//
// If this process was started with SIGHUP or SIGINT ignored, that signal stays ignored, because nohup must
// keep working for this process and its command. Most other signals are caught even if this process was
// started with them ignored, because the Go runtime does not remember that.
func Catch(more ...os.Signal) <-chan os.Signal {
	signals := make(chan os.Signal, 64)
	for _, s := range append(more,
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGCONT, syscall.SIGWINCH,
		syscall.SIGALRM, // an alarm set before pawl was executed fires in pawl, but is meant for the command
	) {
		if signal.Ignored(s) {
			continue
		}
		signal.Notify(signals, s)
		if number, ok := s.(syscall.Signal); ok && fromKeys(number) {
			noteSender(number)
		}
	}
	return signals
}

// fromKeys reports whether a terminal sends s to the whole foreground process group. It does for
// Ctrl-C, Ctrl-\ and a window resize.
func fromKeys(s syscall.Signal) bool {
	return s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGWINCH
}

// A Relay passes signals on to a [Tree], so that each reaches the command once.
// A second INT makes Terraform abort without cleaning up.
type Relay struct {
	Tree  *Tree
	Typed bool // the command gets Ctrl-C directly: it was started in pawl's process group, which has a terminal
}

// Pass forwards s to the command, unless the command has also received it from the terminal.
func (r *Relay) Pass(s os.Signal) {
	number, ok := s.(syscall.Signal)
	if !ok {
		return
	}
	if r.Typed && fromKeys(number) && typed(number) {
		r.Tree.recordTyped(number)
		if r.Tree.inOurGroup() {
			return
		}
	}
	r.Tree.Signal(number)
}

// inOurGroup reports whether the command is still in pawl's process group. An interactive shell, for
// example, moves to its own.
func (t *Tree) inOurGroup() bool {
	group, err := syscall.Getpgid(t.pid)
	return err == nil && group == syscall.Getpgrp()
}
