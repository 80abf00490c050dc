// Package terminal detects terminals and lays out styled text in columns, for
// "holdfast top" and the demo.
package terminal

import (
	"os"

	"golang.org/x/term"
)

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// Size returns the columns and lines of an output terminal. ok is false if f is not a
// terminal that accepts ANSI escape sequences. On Windows, Size enables them.
func Size(f *os.File) (width, height int, ok bool) {
	width, height, err := term.GetSize(int(f.Fd()))
	if err != nil || !enableANSI(f) {
		return 0, 0, false
	}
	return width, height, true
}
