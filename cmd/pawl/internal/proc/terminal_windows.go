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
	return func() { _ = windows.SetConsoleMode(windows.Stdin, mode) }
}
