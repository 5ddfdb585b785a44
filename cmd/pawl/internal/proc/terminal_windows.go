package proc

import "golang.org/x/sys/windows"

// Terminal reports whether standard input is a console. Merely having a console says nothing,
// because scheduled tasks and CI jobs have a hidden one.
func Terminal() bool { return windows.GetConsoleMode(windows.Stdin, new(uint32)) == nil }

// GetsCtrlC returns true, because a command always shares our console, even if its input is a pipe.
func GetsCtrlC(newGroup bool) bool { return true }

// SaveTerminal notes the console's input mode, and restore brings it back. A command that was
// killed can't do that, and may have turned off echo or Ctrl-C.
func SaveTerminal() (restore func()) {
	var mode uint32
	if windows.GetConsoleMode(windows.Stdin, &mode) != nil {
		return func() {}
	}
	return func() { restoreMode(mode) }
}

// restoreMode gives the console the saved mode, unless that may belong to a pager in the same
// pipeline. See restoreSettings in terminal.go.
func restoreMode(saved uint32) {
	var current uint32
	if windows.GetConsoleMode(windows.Stdin, &current) != nil || current == saved {
		return
	}
	if cooked(current) && !cooked(saved) {
		return
	}
	_ = windows.SetConsoleMode(windows.Stdin, saved)
}

// cooked reports whether a console reads whole lines, and shows what you type.
func cooked(mode uint32) bool {
	const flags = windows.ENABLE_LINE_INPUT | windows.ENABLE_ECHO_INPUT
	return mode&flags == flags
}
