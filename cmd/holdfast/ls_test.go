package main

import (
	"strings"
	"testing"

	"github.com/mattn/go-runewidth"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestLsAlignsWideCharacters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for _, name := range []string{"lock:注文:42", "lock:orders:42", "lock:cafe\u0301"} {
		seedLock(t, s, name)
	}
	_, out, _ := runCLI(t, s.Addr(), "ls")
	for line := range strings.Lines(out) {
		before, _, _ := strings.Cut(strings.Replace(line, "KIND", "plain", 1), "plain")
		if got, want := runewidth.StringWidth(before), len("lock:orders:42   "); got != want {
			t.Errorf("got KIND in column %d, want %d:\n%s", got, want, out)
		}
	}
}

// There is no hint for a full name, a pattern, or JSON output.
func TestLsSuggestsAPatternForAPartialName(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "lock:orders:42")
	status, _, stderr := runCLI(t, s.Addr(), "ls", "orders")
	want(t, "part of a name", status, cli.ExitOK, stderr, "'*orders*'")
	for _, args := range []string{"ls lock:orders:42", "ls stock*", "ls orders --json"} {
		if _, _, stderr := runCLI(t, s.Addr(), strings.Fields(args)...); stderr != "" {
			t.Errorf("%s: got %q, want no hint", args, stderr)
		}
	}
}

func TestOutputIgnoresCase(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "orders")
	for line, part := range map[string]string{
		"ls -o JSON": `"name": "orders"`, "show orders --output=Json --json": `"name": "orders"`,
		"deadlocks -o JSON": "[]", "ls -o Text": "HOLDER",
	} {
		status, out, stderr := runLine(t, s.Addr(), line)
		want(t, line, status, cli.ExitOK, out+stderr, part)
	}
	status, _, stderr := runLine(t, s.Addr(), "ls -o YAML")
	want(t, "an unknown format", status, cli.ExitUsage, stderr, `text or json, got "YAML"`)
}
