package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The cases also check that --force refuses a key that may not be a lock, that show
// explains missing client info, and that deadlocks succeeds for names without a cycle.
func TestAliasesWorkAndUsageErrorsSuggestAFix(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "a")
	seedLock(t, s, "b")
	s.Do(t.Context(), "HSET", "data", "user:17", 3)
	for _, c := range []struct {
		args   string
		status int
		output string
	}{
		{"list --json", cli.ExitOK, `"name": "a"`},
		{"show a --json", cli.ExitOK, `"name": "a"`},
		{"ls --json -o text", cli.ExitUsage, "--json conflicts"},
		{"show a", cli.ExitOK, "after about 10s"},
		{"deadlock", cli.ExitOK, "no deadlocks found"},
		{"deadlocks a data nothing --json", cli.ExitOK, "[]\n"},
		{"deadlocks lock:*", cli.ExitOK, "is treated as a name"},
		{"deadlocks -o yaml", cli.ExitUsage, "must be text or json"},
		{"dedlocks", cli.ExitUsage, `did you mean "deadlocks"?`},
		{"unlock -y a", cli.ExitOK, "was released"},
		{"unlock --force b", cli.ExitOK, "was released"},
		{"unlock --force data", cli.ExitFailure, "may not be a lock"},
		{"shwo a", cli.ExitUsage, `did you mean "show"?`},
		{"release a", cli.ExitUsage, `did you mean "unlock"?`},
		{"show", cli.ExitUsage, "Usage: holdfast show NAME..."},
		{"wait", cli.ExitUsage, "wait needs a lock name"},
		{"unlock a b", cli.ExitUsage, "Usage: holdfast unlock NAME"},
		{"ls a b", cli.ExitUsage, "quote"},
	} {
		status, stdout, stderr := runCLI(t, "redis://"+s.Addr(), strings.Fields(c.args)...)
		want(t, c.args, status, c.status, stdout+stderr, c.output)
	}
}

// The shell completes the names of held locks.
func TestCompletionUsesRedisURL(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	cmd := exec.CommandContext(t.Context(), os.Args[0], "__complete", "show", "ord")
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=completion", "REDIS_URL=redis://"+s.Addr())
	if out, err := cmd.Output(); err != nil || !strings.HasPrefix(string(out), "orders:42\n") {
		t.Errorf("got %q, %v, want orders:42", out, err)
	}
}

// An empty value usually comes from an unset variable. It is rejected, and never selects
// the default or matches everything. Only --prefix and the arguments of run's command may
// be empty.
func TestEmptyValuesAreRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders"))
	for _, args := range [][]string{
		{"unlock", "orders", "--yes", "--owner", ""}, {"unlock", "orders", "--whoever", "--owner="}, {"unlock", "", "--whoever"}, {"unlock", "--whoever", "--", ""},
		{"wait", ""}, {"deadlocks", ""}, {"show", "stock", ""}, {"ls", ""}, {"ls", "-o", ""}, {"ls", "--redis", ""}, {"check", "--kind", ""}, {"demo", "--redis", ""},
		{"run", "stock", "--quorum", "", "--", "true"}, {"run", "stock", "", "--", "true"}, {"run", "", "--prefix", "shop:", "--", "true"},
	} {
		status, _, stderr := runCLI(t, url, args...)
		want(t, strings.Join(args, " "), status, cli.ExitUsage, stderr, "empty")
	}
	if s.Do(t.Context(), "EXISTS", "orders").Val() != int64(1) {
		t.Error("got a released lock, want it still held")
	}
	status, out, stderr := runCLI(t, url, "run", "stock", "--prefix", "", "--", "echo", "", "it ran")
	want(t, "an empty prefix and command argument", status, cli.ExitOK, out+stderr, " it ran\n")
}
