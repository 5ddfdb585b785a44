//go:build unix

package proc

import (
	"cmp"
	"os"
	"os/signal"
	"syscall"
)

// Catch delivers the signals that are passed on to a command, and more. It leaves out HUP
// and INT if this process was started to ignore them: nohup must stay in force, for this
// process and for its command. For most other signals the Go runtime no longer knows
// whether they were ignored.
func Catch(more ...os.Signal) <-chan os.Signal {
	signals := make(chan os.Signal, 64)
	for _, s := range append(more,
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGCONT, syscall.SIGWINCH,
		syscall.SIGALRM, // an alarm that was set before exec comes to us, but is meant for the command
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

// fromKeys reports whether a terminal sends s to the whole foreground group. It does so
// for Ctrl-C, Ctrl-\, and a new size of its window.
func fromKeys(s syscall.Signal) bool {
	return s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGWINCH
}

// CatchPipe lets this process go on when nobody reads its output any more. A message must
// not end a process that holds a lock, because the lock and the processes of the command
// would be left behind.
func CatchPipe() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// Stops reports whether s asks a process to end.
func Stops(s os.Signal) bool {
	return s == syscall.SIGTERM || s == syscall.SIGHUP || s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGALRM || s == syscall.SIGABRT
}

// A Relay passes signals on to a [Tree], so that each reaches the command once.
type Relay struct {
	Tree  *Tree
	Typed bool // the command was started in our process group, and that has a terminal
}

// Pass passes s on, unless the terminal has sent it to the command as well.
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

// inOurGroup reports whether the command is still in our process group. A shell, for
// instance, makes one of its own.
func (t *Tree) inOurGroup() bool {
	group, err := syscall.Getpgid(t.pid)
	return err == nil && group == syscall.Getpgrp()
}

// Await waits for done. If a stop signal comes first, it returns that signal.
func Await(done <-chan struct{}, signals <-chan os.Signal) os.Signal {
	for {
		select {
		case <-done:
			return nil
		case sig := <-signals:
			if Stops(sig) {
				return sig
			}
		}
	}
}

// CatchUntil is [Await] for a process that catches no signals yet. Afterwards it again catches none.
func CatchUntil(done <-chan struct{}) os.Signal {
	select {
	case <-done:
		return nil
	default:
	}
	signals := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGALRM} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	sig := Await(done, signals)
	signal.Stop(signals)
	return cmp.Or(sig, Pending(signals))
}

// Pending returns the stop signal that has come and was not looked at yet.
func Pending(signals <-chan os.Signal) os.Signal {
	for {
		select {
		case sig := <-signals:
			if Stops(sig) {
				return sig
			}
		default:
			return nil
		}
	}
}
