package terminal

import (
	"os"

	"golang.org/x/sys/windows"
)

// enableANSI makes a console interpret escape sequences, and reports whether it can.
func enableANSI(f *os.File) bool {
	console := windows.Handle(f.Fd())
	var mode uint32
	return windows.GetConsoleMode(console, &mode) == nil &&
		windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
