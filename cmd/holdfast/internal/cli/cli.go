// Package cli holds what all holdfast commands share, including the demo: exit statuses,
// error reporting, the spellings of --kind and the handling of stop signals.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// Exit statuses. Scripts depend on them, so they never change.
const (
	ExitOK          = 0
	ExitFailure     = 1
	ExitUsage       = 2
	ExitFree        = 3  // the lock to show or release is free
	ExitOtherOwner  = 4  // the lock to release is held by another owner
	ExitDeadlock    = 5  // "holdfast deadlocks" has confirmed one, or run would cause one
	ExitUnavailable = 69 // EX_UNAVAILABLE: Redis is unreachable or rejects the login
	ExitBusy        = 75 // EX_TEMPFAIL: the lock is still held after the wait
	ExitLost        = 76 // the lock was lost
	ExitInterrupted = 130
)

// Execute runs the command that args select, prints its error, and returns the exit
// status. The first stop signal cancels the command's context; a second one terminates
// the process.
func Execute(root *cobra.Command, args []string) int {
	signals := WithoutIgnored([]os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP})
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	context.AfterFunc(ctx, stop)
	connection.DisableRedisLog()
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)

	stderr := root.ErrOrStderr()
	var exit exitError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &exit):
		if exit.err != nil {
			fmt.Fprintln(stderr, "holdfast:", ErrorText(exit.err))
		}
		return exit.status
	case IsUsageError(err):
		fmt.Fprintf(stderr, "holdfast: %v\nRun \"%s -h\" for help.\n", ErrorText(err), cmd.CommandPath())
		return ExitUsage
	case ctx.Err() != nil:
		fmt.Fprintln(stderr, "holdfast: interrupted")
		return ExitInterrupted
	}
	fmt.Fprintln(stderr, "holdfast:", ErrorText(err))
	return ExitFailure
}

// WithoutIgnored omits the signals that the parent process set to be ignored, as nohup
// does. Subscribing to such a signal would enable it again.
func WithoutIgnored(signals []os.Signal) []os.Signal {
	return slices.DeleteFunc(slices.Clone(signals), signal.Ignored)
}

// NoArguments validates the arguments of a command that takes none.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		// The argument is often a URL whose --redis was forgotten.
		return ArgumentError(cmd, fmt.Sprintf("takes no arguments, got %q", connection.Redact(args[0])))
	}
	return nil
}

// Plural formats a count with a regular noun: "1 lock", "2 locks".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
