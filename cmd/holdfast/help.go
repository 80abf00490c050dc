package main

import (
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

// addBuiltinCommands adds cobra's "help" and "completion" commands. It replaces their
// descriptions, which have no examples and exceed 80 columns.
func addBuiltinCommands(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	describe := func(path, long, example string) {
		if cmd, _, err := root.Find(strings.Fields(path)); err == nil && cmd != root {
			cmd.Long, cmd.Example = long, example
		}
	}
	describe("help", "Print the help for a command.", "  holdfast help run")
	describe("completion",
		"Print a script that completes commands, flags and the names of held locks.",
		"  source <(holdfast completion bash)")
	describe("completion bash",
		"Print the completion script for bash. It requires the bash-completion package.",
		`  source <(holdfast completion bash)
  holdfast completion bash > /etc/bash_completion.d/holdfast`)
	describe("completion zsh",
		`Print the completion script for zsh. Completion must be enabled in ~/.zshrc
with "autoload -U compinit; compinit".`,
		`  source <(holdfast completion zsh)
  holdfast completion zsh > "${fpath[1]}/_holdfast"`)
	describe("completion fish",
		"Print the completion script for fish.",
		`  holdfast completion fish | source
  holdfast completion fish > ~/.config/fish/completions/holdfast.fish`)
	describe("completion powershell",
		"Print the completion script for PowerShell.",
		"  holdfast completion powershell | Out-String | Invoke-Expression")
}
