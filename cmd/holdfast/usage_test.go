package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestDurationsAsPeopleTypeThem(t *testing.T) {
	const refused = -1
	for text, want := range map[string]time.Duration{
		"5": 5 * time.Second, "0": 0, ".5": 500 * time.Millisecond, "5S": 5 * time.Second,
		"1d": 24 * time.Hour, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour, "1w": 168 * time.Hour,
		"1min": time.Minute, " 2 Minutes\r": 2 * time.Minute, "1h 30m": 90 * time.Minute,
		"+1h30m": 90 * time.Minute, "5µs": 5 * time.Microsecond,
		"": refused, "-1": refused, "-1s": refused, "1h30": refused, "1 000": refused, "1,5": refused,
		"1M": refused, "1mo": refused, "1:30": refused, "1e3": refused, "NaN": refused, "1.2.3": refused,
		"999999d": refused, "99999d 99999d": refused, "99999999999": refused,
	} {
		flags := runCommand(&operator{}).Flags()
		for _, name := range []string{"wait", "timeout", "lease", "grace", "at-least"} {
			got := time.Duration(refused)
			if flags.Set(name, text) == nil {
				got, _ = flags.GetDuration(name)
			}
			if got != want {
				t.Errorf("--%s %q: got %v, want %v", name, text, got, want)
				break
			}
		}
	}
}

func TestAliasesAndUsageErrors(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	plantLock(t, s, "a")
	plantLock(t, s, "b")
	s.Do(t.Context(), "HSET", "data", "user:17", 3)
	for _, c := range []struct {
		args   string
		status int
		output string
	}{
		{"list --json", exitOK, `"name": "a"`},
		{"show a --json", exitOK, `"name": "a"`},
		{"ls --json -o text", exitUsage, "--json conflicts"},
		{"show a", exitOK, "after about 10s"},
		{"unlock -y a", exitOK, "was freed"},
		{"unlock --force b", exitOK, "was freed"},
		{"unlock --force data", exitFailure, "only looks like a lock"},
		{"shwo a", exitUsage, `did you mean "show"?`},
		{"release a", exitUsage, `did you mean "unlock"?`},
		{"show", exitUsage, "Usage: holdfast show NAME..."},
		{"wait", exitUsage, "wait needs a lock name"},
		{"unlock a b", exitUsage, "Usage: holdfast unlock NAME"},
		{"ls a b", exitUsage, "quote"},
	} {
		status, stdout, stderr := asked(t, "redis://"+s.Addr(), strings.Fields(c.args)...)
		want(t, c.args, status, c.status, stdout+stderr, c.output)
	}
}

func TestHelpFitsIn80Columns(t *testing.T) {
	root := commands(os.Stdout, os.Stderr)
	for _, cmd := range append(slices.Clone(root.Commands()), root) {
		var help strings.Builder
		cmd.SetOut(&help)
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(strings.Join(strings.Fields(help.String()), " "), "default 0s") {
			t.Errorf("%s: got a default of 0s, want none:\n%s", cmd.Name(), &help)
		}
		for line := range strings.SplitSeq(help.String(), "\n") {
			if n := len([]rune(line)); n > 80 {
				t.Errorf("%s: got %d columns, want at most 80: %s", cmd.Name(), n, line)
			}
		}
	}
}
