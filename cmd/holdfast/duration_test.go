package main

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

func TestDurationFlagsAcceptCommonSpellingsAndRejectAmbiguousOnes(t *testing.T) {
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
		flags := runCommand(&options{}).Flags()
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

// The error for an invalid duration names the flag and gives an example.
func TestAnInvalidDurationIsAUsageError(t *testing.T) {
	for args, got := range map[string]string{
		"wait a --timeout 1,5": `--timeout "1,5"`, "ls --timeout 1mo": `--timeout "1mo"`, "show a --timeout -1": `--timeout "-1"`, "show a --timeout -1s": `--timeout "-1s"`,
		"run a --wait 1,5 -- true": `--wait "1,5"`, "run a --lease -1s -- true": `--lease "-1s"`, "run a --at-least 1mo -- true": `--at-least "1mo"`,
	} {
		flag, value, _ := strings.Cut(got, " ")
		status, _, stderr := runCLI(t, "redis://127.0.0.1:1", strings.Fields(args)...)
		want(t, args, status, cli.ExitUsage, stderr, flag+" must be a non-negative duration such as 5s, 10m or 1h30m, got "+value)
	}
}
