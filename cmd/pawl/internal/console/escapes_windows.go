package console

import (
	"os"

	"golang.org/x/sys/windows"
)

// enableEscapes reports whether the console f obeys control sequences from now on.
func enableEscapes(f *os.File) bool {
	var mode uint32
	h := windows.Handle(f.Fd())
	return windows.GetConsoleMode(h, &mode) == nil && windows.SetConsoleMode(h, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
