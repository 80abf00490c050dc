package main

import (
	"fmt"
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

func versionCommand(stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version",
		Example: "  holdfast version",
		Args:    cli.NoArguments,
		Run:     func(*cobra.Command, []string) { fmt.Fprintln(stdout, "holdfast", version()) },
	}
}

// release is the version that scripts/dist.sh sets at link time.
var release string

// version returns release, or else the module version that the go command recorded.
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
