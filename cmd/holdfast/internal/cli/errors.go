package cli

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/spf13/cobra"
)

type exitError struct {
	status int
	err    error
}

func (e exitError) Error() string { return fmt.Sprint(e.err) }
func (e exitError) Unwrap() error { return e.err }

// Exit returns an error that makes Execute print err and return status. If err is nil,
// nothing is printed.
func Exit(status int, err error) error { return exitError{status, err} }

// HasStatus reports whether err was made by Exit or UsageError.
func HasStatus(err error) bool { return errors.As(err, &exitError{}) || IsUsageError(err) }

type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// UsageError marks err as a mistake in the command line. Execute prints it with a
// pointer to the help and returns ExitUsage.
func UsageError(err error) error { return usageError{err} }

// IsUsageError reports whether err was made by UsageError.
func IsUsageError(err error) bool { return errors.As(err, &usageError{}) }

// ArgumentError returns a usage error that includes the command's synopsis. The problem
// follows the command's name, as in "show needs a lock name".
func ArgumentError(cmd *cobra.Command, problem string) error {
	return UsageError(fmt.Errorf("%s %s\nUsage: %s", cmd.Name(), problem, cmd.UseLine()))
}

// libraryPrefix matches "holdfast: " at the start of a wrapped error. It also matches
// quoted strings, so that a name with the same text is skipped.
var libraryPrefix = regexp.MustCompile(`("(?:[^"\\]|\\.)*")|(^|[:;,] |[\n(])holdfast: `)

// ErrorText returns an error's message without the library's prefix, because the command
// prints that once at the start of the line.
func ErrorText(err error) string { return libraryPrefix.ReplaceAllString(err.Error(), "$1$2") }
