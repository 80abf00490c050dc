package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

func init() { cobra.AddTemplateFunc("flagHelp", flagHelp) }

// wrapFlagHelp makes all commands describe their flags with flagHelp.
func wrapFlagHelp(root *cobra.Command) {
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", " | flagHelp"))
}

// flagHelp describes flags in 80 columns.
func flagHelp(flags *pflag.FlagSet) string {
	// pflag omits a default of "0s" only for its own duration type. Printing it would
	// mislead: --wait 0s does not wait, while the default waits indefinitely.
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		flag := *f
		if flag.DefValue == "0s" {
			flag.DefValue = "0"
		}
		shown.AddFlag(&flag)
	})
	return shown.FlagUsagesWrapped(80)
}

// knownCommand refuses arguments of the root command, and suggests similar commands.
func knownCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if similar := root.SuggestionsFor(args[0]); len(similar) > 0 && args[0] != "" {
		return fmt.Errorf(`unknown command %q; did you mean "%s"?`, args[0], strings.Join(similar, `" or "`))
	}
	return fmt.Errorf("unknown command %q", args[0])
}

func atLeastOneName(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.ArgumentError(cmd, "needs a lock name")
	}
	return nil
}

func exactlyOneName(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cli.ArgumentError(cmd, fmt.Sprintf("takes one lock name, got %d", len(args)))
	}
	return atLeastOneName(cmd, args)
}

func optionalPattern(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cli.ArgumentError(cmd, "takes one pattern; quote it so that the shell does not expand it")
	}
	return nil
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
		return cli.UsageError(fmt.Errorf("%s got an empty name", cmd.Name()))
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Value.String() == "" && f.Name != "prefix" {
			err = cli.UsageError(fmt.Errorf("--%s is empty", f.Name))
		}
	})
	return err
}

func isDuration(f *pflag.Flag) bool { return f.Value.Type() == "duration" }

func noDuration(f *pflag.Flag, value string) error {
	return cli.UsageError(fmt.Errorf("--%s is a duration such as 5s, 10m or 1h30m, and not negative: got %q", f.Name, value))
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
