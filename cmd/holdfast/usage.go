package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
		return withUsage(cmd, "needs a lock name")
	}
	return nil
}

func exactlyOneName(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return withUsage(cmd, fmt.Sprintf("takes one lock name, got %d", len(args)))
	}
	return atLeastOneName(cmd, args)
}

func optionalPattern(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return withUsage(cmd, "takes one pattern; quote it so that the shell does not expand it")
	}
	return nil
}

func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return withUsage(cmd, fmt.Sprintf("takes no arguments, got %q", redacted(args[0])))
	}
	return nil
}

func withUsage(cmd *cobra.Command, problem string) error {
	return fmt.Errorf("%s %s\nUsage: %s", cmd.Name(), problem, cmd.UseLine())
}
