package proc

import (
	"os"
	"os/signal"
	"syscall"
)

// WarnsBeforeKill is false, because Ctrl-C can't be sent to a single command.
const WarnsBeforeKill = false

// SignalName returns "", because no flag can name a signal on Windows.
func SignalName(syscall.Signal) string { return "" }

// Catch delivers INT for Ctrl-C and Ctrl-Break, and TERM when the console is closed.
func Catch(...os.Signal) <-chan os.Signal {
	signals := make(chan os.Signal, 64)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	return signals
}

// A Relay tells a [Tree] about the signals of [Catch].
type Relay struct {
	Tree  *Tree
	Typed bool // ignored, because every signal comes from the console
}

// Pass only records the signal, because the console has sent it to the command as well.
func (r *Relay) Pass(os.Signal) { r.Tree.interrupted.Store(true) }
