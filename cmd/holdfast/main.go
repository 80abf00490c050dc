// Command holdfast shows who holds the locks of a Redis, frees them safely, runs commands under them, and plays a show of how they work.
//
//	holdfast -h
//
// # How it is built
//
//	main.go      the commands, and the exit statuses
//	operator.go  what the commands for people on call have in common; connect.go, url.go: the Redis behind a URL; breaker.go: a silent part of a cluster
//	sight.go     a lock as people see it   look.go   ls, show, check   free.go   unlock, wait
//	counter.go   a semaphore or a latch as people see it
//	top.go       the live table            run.go    a command under a lock
//	supervisor.go  signals and grace periods of run; job_*.go: its processes
//	names.go, duration.go, usage.go  arguments as people type them
//
// The show, "holdfast demo", starts five worker processes (itself, five times) and a Redis inside itself:
//
//	demo.go      the command               acts.go   the show, act by act
//	stage.go     the conductor: sends jobs, takes in what happens, waits for it
//	crew.go      the worker processes      worker.go what runs in each
//	wire.go      the lines of JSON between them
//	register.go  a set in Redis of who is inside, which the lock knows nothing of
//	book.go      every visit, and whether two overlapped
//	stats.go     hand-offs                 summary.go   what it has come to
//	kinds.go     the kinds of lock         server.go    the Redis inside; five for a quorum lock
//	watch.go     what Redis says of the lock meanwhile, by internal/inspect
//	view.go      what a frame shows        render.go    its lines
//	screen.go    a terminal, or lines of text
//
// All times that the show compares were taken on this machine, so a clock that is set meanwhile may spoil it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The exit statuses. Those of a lock are told by each command's help.
const (
	exitOK          = 0
	exitFailure     = 1
	exitUsage       = 2
	exitFree        = 3  // the lock that was to be shown or freed is free
	exitOther       = 4  // another owner has it
	exitUnavailable = 69 // EX_UNAVAILABLE: Redis cannot be reached
	exitBusy        = 75 // EX_TEMPFAIL: another owner has the lock
	exitLost        = 76 // the lock was lost
	exitInterrupted = 130
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr *os.File) int {
	if len(args) > 0 && args[0] == workerCommand {
		return runWorker(os.Stdin, os.Stdout)
	}
	ctx, stop := signal.NotifyContext(context.Background(), unlessIgnored([]os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP})...)
	defer stop()
	context.AfterFunc(ctx, stop) // a further signal ends the process at once
	silence()
	root := commands(stdout, stderr)
	root.SetArgs(twoDashes(args))
	cmd, err := root.ExecuteContextC(ctx)
	return statusOf(ctx, cmd, err, stderr)
}

// statusOf tells what went wrong, and gives it an exit status.
func statusOf(ctx context.Context, cmd *cobra.Command, err error, stderr io.Writer) int {
	var e exit
	var usage misuse
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &e):
		if e.err != nil {
			fmt.Fprintln(stderr, "holdfast:", errorText(e.err))
		}
		return e.status
	case errors.As(err, &usage):
		fmt.Fprintf(stderr, "holdfast: %v\nRun \"%s -h\" for help.\n", errorText(err), cmd.CommandPath())
		return exitUsage
	case ctx.Err() != nil:
		fmt.Fprintln(stderr, "holdfast: interrupted")
		return exitInterrupted
	}
	fmt.Fprintln(stderr, "holdfast:", errorText(err))
	return exitFailure
}

// A misuse is an error of whoever typed the command.
type misuse struct{ error }

func (m misuse) Unwrap() error { return m.error }

// commands are all that there are.
func commands(stdout, stderr *os.File) *cobra.Command {
	root := &cobra.Command{
		Use: "holdfast", Short: "Distributed locks on Redis", Version: version(),
		Long: `Inspect and release distributed locks on Redis, or run commands under them.

Durations are written as 5 (seconds), 500ms, 10min, 1h30m or 1d.

Exit statuses: 0 success, 1 failure, 2 usage error, 3 the lock is free,
4 another owner holds it, 69 Redis is unreachable, 75 busy, 76 lost.`,
		Example:       "  holdfast demo\n  holdfast show lock:orders:42\n  holdfast run lock:report --no-wait -- ./report.sh",
		SilenceErrors: true, SilenceUsage: true,
		SuggestionsMinimumDistance: 2,
		Args:                       knownCommand, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd == root && root.Flags().NArg() > 0 { // the flag follows a mistyped command
			return misuse{knownCommand(root, root.Flags().Args())}
		}
		var invalid *pflag.InvalidValueError
		if errors.As(err, &invalid) && isDuration(invalid.GetFlag()) {
			return noDuration(invalid.GetFlag(), invalid.GetValue())
		}
		return misuse{err}
	})
	wrapFlagHelp(root)
	root.PersistentPreRunE = meant
	root.SetVersionTemplate("holdfast {{.Version}}\n")
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version", Args: noArguments,
		Run: func(*cobra.Command, []string) { fmt.Fprintln(stdout, "holdfast", version()) },
	}, demoCommand(stdout, stderr))
	for _, command := range []func(*operator) *cobra.Command{
		lsCommand, showCommand, unlockCommand, runCommand, waitCommand, topCommand, checkCommand,
	} {
		root.AddCommand(command(&operator{stdout: stdout, stderr: stderr}))
	}
	for _, cmd := range append(root.Commands(), root) { // cobra cannot tell a misuse of arguments from a failure
		if args := cmd.Args; args != nil {
			cmd.Args = func(cmd *cobra.Command, given []string) error {
				if err := args(cmd, given); err != nil {
					return misuse{err}
				}
				return nil
			}
		}
	}
	return root
}

// meant refuses what is understood, but cannot be meant. An empty value is mostly that of a variable which is not set: it must not stand for
// the default, nor for everything.
func meant(cmd *cobra.Command, args []string) (err error) {
	if cmd.Name() == cobra.ShellCompRequestCmd {
		return nil // the word to complete may be empty
	}
	if n := cmd.ArgsLenAtDash(); n >= 0 && cmd.Name() == "run" {
		args = args[:n] // what follows is the command, which may have empty arguments
	}
	if slices.Contains(args, "") {
		return misuse{fmt.Errorf("%s got an empty name", cmd.Name())}
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Value.String() == "" && f.Name != "prefix" {
			err = misuse{fmt.Errorf("--%s is empty", f.Name)}
		}
	})
	return err
}

func isDuration(f *pflag.Flag) bool { return f.Value.Type() == "duration" }

func noDuration(f *pflag.Flag, value string) error {
	return misuse{fmt.Errorf("--%s is a duration such as 5s, 10m or 1h30m, and not negative: got %q", f.Name, value)}
}

// oneDash is a flag as the first version took it, too.
var oneDash = regexp.MustCompile(`^-(help|version|kind|redis|cluster|plain|without-lock)(=.*)?$`)

// twoDashes writes the flags of the first version as they are written now. What follows "--" is somebody else's.
func twoDashes(args []string) []string {
	all := make([]string, len(args))
	for i, arg := range args {
		if arg == "--" {
			copy(all[i:], args[i:])
			break
		}
		isValue := i > 0 && slices.Contains([]string{"--prefix", "--owner", "--quorum"}, args[i-1])
		if all[i] = arg; oneDash.MatchString(arg) && !isValue {
			all[i] = "-" + arg
		}
	}
	return all
}

// release is the version of a binary that was built for others to download, see scripts/dist.sh.
var release string

// version is that, or the module's as the go command recorded it.
func version() string {
	if release != "" {
		return release
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" {
		return "(unknown)"
	}
	return info.Main.Version
}
