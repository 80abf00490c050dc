//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// With -E 0, run skips a busy lock silently and exits with 0. An outage is still
// reported, with ExitUnavailable.
func TestASkippedCronJobPrintsNothing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "orders")
	for _, flags := range []string{"-n -E 0 --at-least 20s", "stock -n -E 0", "--kind fair --wait 0s -E 0"} {
		p := runScript(t, s, "echo ran", strings.Fields(flags)...)
		if got := p.Status(redistest.HangTimeout); got != 0 || p.Output()+p.Stderr.String() != "" {
			t.Errorf("%s: got %d, %q, %q, want 0 and no output", flags, got, p.Output(), &p.Stderr)
		}
	}
	s.Kill()
	p := runScript(t, s, "echo ran", "-n", "-E", "0")
	want(t, "an outage", p.Status(redistest.HangTimeout), cli.ExitUnavailable, p.Stderr.String(), s.Addr())
}

// The message has "holdfast:" only at its start, but a lock name that contains the same
// text is printed unchanged.
func TestErrorsHaveOnePrefix(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const name = "a: holdfast: b"
	seedLock(t, s, name)
	status, _, stderr := runCLI(t, "redis://"+s.Addr(), "run", name, "-n", "--", "true")
	want(t, "run", status, cli.ExitBusy, stderr, `holdfast: acquire "`+name+`": not acquired`)
	if n := strings.Count(strings.ReplaceAll(stderr, name, ""), "holdfast:"); n != 1 {
		t.Errorf("got %d prefixes in %q, want 1", n, stderr)
	}
}

func TestRunReportsALostLockOnce(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]string{"one name": "--lease 3s", "two names": "--lease 3s stock"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, file := redistest.Start(t), filepath.Join(t.TempDir(), "pid")
			p := runScript(t, s, "echo $$ >"+file+"; exec sleep 60", strings.Fields(flags)...)
			waitForPID(t, file)
			s.Do(t.Context(), "DEL", "orders")
			want(t, "run", p.Status(redistest.HangTimeout), cli.ExitLost, p.Stderr.String(), "orders", "lost")
			if got := p.Stderr.String(); strings.Count(got, "\n") != 1 || strings.Count(got, "holdfast:") != 1 {
				t.Errorf("got %q, want one line with one prefix", got)
			}
		})
	}
}

// The call site of run is a line of the CLI itself. Its client name identifies the job.
func TestShowOmitsTheCallSiteOfRun(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	runScript(t, s, "exec sleep 60", "--lease", "3s")
	redistest.Eventually(t, redistest.HangTimeout, "run publishes its client info", func() bool {
		_, out, _ := runCLI(t, s.Addr(), "ls")
		return strings.Contains(out, "holdfast run sh")
	})
	for _, format := range []string{"text", "json"} {
		if _, out, _ := runCLI(t, s.Addr(), "show", "orders", "-o", format); !strings.Contains(out, "holdfast run sh") || strings.Contains(out, ".go:") {
			t.Errorf("got\n%s\nwant the job and no call site", out)
		}
	}
}
