//go:build unix

package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// longName returns a name of the maximum length.
func longName(end string) string { return strings.Repeat("n", keys.MaxName-len(end)) + end }

// wantShortLines checks that only the given number of lines exceed a few rows of a terminal.
func wantShortLines(t *testing.T, action, text string, except int) {
	t.Helper()
	for line := range strings.Lines(text) {
		if len(line) > 500 {
			except--
		}
	}
	if except < 0 {
		t.Errorf("%s: got %d more long lines than wanted in\n%.200s", action, -except, text)
	}
}

// Only JSON and a redirected ls, which programs read, have the whole name.
func TestCommandsAcceptAndAbridgeALongName(t *testing.T) {
	t.Parallel()
	s, name := redistest.Start(t), longName(":end")
	seedLock(t, s, name)
	seedLock(t, s, "short")
	for _, c := range []struct {
		args          string
		status, whole int
		text          string
	}{
		{"ls", cli.ExitOK, 1, name + " "},
		{"ls --json", cli.ExitOK, 1, name},
		{"show NAME --json", cli.ExitOK, 1, name},
		{"show NAME", cli.ExitOK, 0, "n:end"},
		{"ls NAMEx", cli.ExitOK, 0, "no lock in use"},
		{"run NAME --no-wait -- true", cli.ExitBusy, 0, "n:end"},
		{"run NAMEx -- true", cli.ExitUsage, 0, "4097 bytes long, the maximum is 4096"},
		{"unlock NAME --yes", cli.ExitOK, 0, "was released"},
		{"unlock NAME --yes", cli.ExitFree, 0, "is free"},
		{"run NAME -- " + os.Args[0] + " run NAME --redis " + s.Addr() + " -- true", cli.ExitDeadlock, 0, "enclosing"},
	} {
		status, out, stderr := runCLI(t, s.Addr(), strings.Fields(strings.ReplaceAll(c.args, "NAME", name))...)
		want(t, c.args, status, c.status, out+stderr, c.text)
		wantShortLines(t, c.args, out+stderr, c.whole)
	}
}

func TestADeadlockOfALongNameIsReported(t *testing.T) {
	t.Parallel()
	s, name := redistest.Start(t), longName(":end")
	seedCycle(t, s.Client(t), "shop", name, "")
	status, out, _ := runCLI(t, s.Addr(), "deadlocks", name)
	want(t, "text", status, cli.ExitDeadlock, out, "n:end")
	wantShortLines(t, "text", out, 0)
	status, out, _ = runCLI(t, s.Addr(), "deadlocks", "--json")
	want(t, "JSON", status, cli.ExitDeadlock, out, name)
}

func TestRunStartsAJobWhoseNamesExceedAVariable(t *testing.T) {
	if runtime.GOOS != "linux" || os.Getpagesize() != 4096 {
		t.Skip("needs the limit of 128 KiB that Linux has for one variable")
	}
	t.Parallel()
	args := []string{"run"}
	for i := range 32 {
		args = append(args, longName(fmt.Sprint(i)))
	}
	status, _, stderr := runCLI(t, redistest.Start(t).Addr(), append(args, "--", "sh", "-c", `test -z "$HOLDFAST_LOCK"`)...)
	want(t, "run", status, cli.ExitOK, stderr, "HOLDFAST_LOCK is empty")
}
