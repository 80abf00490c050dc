package main

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The results are those of java.time.Duration.parse, except that negative durations and
// those beyond the range of time.Duration are refused.
func TestDurationFlagsAcceptISO8601AsJavaDoes(t *testing.T) {
	const refused = -1
	for text, want := range map[string]time.Duration{
		"PT30S": 30 * time.Second, "pt1m30s": 90 * time.Second, " PT0S\r": 0, "-PT0S": 0,
		"PT0.5S": 500 * time.Millisecond, "PT0,5S": 500 * time.Millisecond, "PT1.S": time.Second, "PT0.000000001S": 1,
		"P1D": 24 * time.Hour, "P1DT2H": 26 * time.Hour, "PT2562047H": 2562047 * time.Hour,
		"+PT+1S": time.Second, "-PT-1S": time.Second, "PT1H-30M": 30 * time.Minute, "PT1M-0.5S": 59500 * time.Millisecond,
		"P": refused, "PT": refused, "P1DT": refused, "PT30": refused, "P1H": refused, "PT1S1M": refused,
		"PT.5S": refused, "PT1.5M": refused, "PT0.1234567891S": refused, "P1W": refused, "P1M": refused, "P1Y": refused,
		"-PT1S": refused, "PT-0.001S": refused,
		"PT2562048H": refused, "P213504D": refused, "P106751DT2562047H153722867M": refused, "PT99999999999999999999S": refused,
	} {
		flags, got := runCommand(&options{}).Flags(), time.Duration(refused)
		if flags.Set("lease", text) == nil {
			got, _ = flags.GetDuration("lease")
		}
		if got != want {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func TestARefusedDurationFromJavaSaysWhatToWriteInstead(t *testing.T) {
	t.Parallel()
	for args, advice := range map[string]string{
		"run a --lease -1 -- true":          "omit --lease: it is always renewed",
		"run a --lease PT-0.001S -- true":   "omit --lease: it is always renewed",
		"run a --wait=-1L -- true":          "omit --wait to wait without a limit, or use --wait 0 to try once",
		"ls --timeout -1":                   "omit --timeout for no limit",
		"run a --grace -1s -- true":         "omit --grace for the default of 5s",
		"run a --lease P1M -- true":         "no weeks, months or years",
		"run a --lease P999999D -- true":    "292 years",
		"wait a --wait 9223372036854775807": "292 years",
	} {
		status, _, stderr := runCLI(t, "redis://127.0.0.1:1", strings.Fields(args)...)
		want(t, args, status, cli.ExitUsage, stderr, advice)
	}
}

// The number is still read as seconds, and the exit status is the command's.
func TestANumberThatLooksLikeMillisecondsGetsAWarning(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	status, _, stderr := runCLI(t, s.Addr(), strings.Fields("run b --lease 30000 --grace 5000 --recovery-delay 1h -- true")...)
	want(t, "run", status, cli.ExitUsage, stderr, "--lease 8h20m0s exceeds", "warning: --grace 5000 ",
		"warning: --lease 30000 is read as seconds (8h20m); for milliseconds, write 30000ms or 30s; for seconds, write 30000s\n")
	status, out, stderr := runCLI(t, s.Addr(), "ls", "--json", "--timeout", " 60000")
	want(t, "ls", status, cli.ExitOK, stderr, "60000ms or 1m;")
	if !json.Valid([]byte(out)) {
		t.Errorf("got %q, want only JSON on stdout", out)
	}
}

func TestOrdinaryDurationsGetNoWarning(t *testing.T) {
	for _, text := range []string{"0", "60", "300", "1800", "3590", "3600", "86400", "30000s", "30000ms", "PT30000S"} {
		var stderr strings.Builder
		cmd := runCommand(&options{})
		cmd.SetErr(&stderr)
		err := errors.Join(cmd.Flags().Set("wait", "30000"), cmd.Flags().Set("wait", text)) // the last one applies
		if warnOfMilliseconds(cmd); err != nil || stderr.Len() > 0 {
			t.Errorf("--wait %s: got %q, %v, want no warning", text, &stderr, err)
		}
	}
}

func TestALockMayBeNamedLikeAnISO8601Duration(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	status, _, stderr := runCLI(t, s.Addr(), "show", "a", "--timeout", "PT1M", "p1d")
	want(t, "show", status, cli.ExitFree, stderr)
}
