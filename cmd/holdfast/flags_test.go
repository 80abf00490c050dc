package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Documented commands, flags and defaults never change, because scripts depend on them. A
// new command or flag fails the test until api/command.txt lists it.
func TestFlagsOnlyGrow(t *testing.T) {
	const file = "api/command.txt"
	text, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(text)), "\n")
	var found []string
	for _, cmd := range rootCommand(os.Stdout, os.Stderr).Commands() {
		found = append(found, flagsOf(cmd)...)
	}
	for _, line := range listed {
		if !slices.Contains(found, line) {
			t.Errorf("got no %q, want it unchanged, as listed in %s", line, file)
		}
	}
	if missing := slices.DeleteFunc(found, func(line string) bool { return slices.Contains(listed, line) }); len(missing) > 0 {
		t.Errorf("%s lacks these lines, add them there:\n%s", file, strings.Join(missing, "\n"))
	}
}

func flagsOf(cmd *cobra.Command) (lines []string) {
	lines = []string{cmd.Name()}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		lines = append(lines, cmd.Name()+" --"+f.Name+"="+f.DefValue)
		if f.Shorthand != "" {
			lines = append(lines, cmd.Name()+" -"+f.Shorthand)
		}
	})
	return lines
}
