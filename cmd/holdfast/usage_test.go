package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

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
		{"list --json", cli.ExitOK, `"name": "a"`},
		{"show a --json", cli.ExitOK, `"name": "a"`},
		{"ls --json -o text", cli.ExitUsage, "--json conflicts"},
		{"show a", cli.ExitOK, "after about 10s"},
		{"unlock -y a", cli.ExitOK, "was freed"},
		{"unlock --force b", cli.ExitOK, "was freed"},
		{"unlock --force data", cli.ExitFailure, "only looks like a lock"},
		{"shwo a", cli.ExitUsage, `did you mean "show"?`},
		{"release a", cli.ExitUsage, `did you mean "unlock"?`},
		{"show", cli.ExitUsage, "Usage: holdfast show NAME..."},
		{"wait", cli.ExitUsage, "wait needs a lock name"},
		{"unlock a b", cli.ExitUsage, "Usage: holdfast unlock NAME"},
		{"ls a b", cli.ExitUsage, "quote"},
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

// The shell completes names of locks that are held, and each command shows how it is used.
func TestCompletionAndExamples(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	cmd := exec.CommandContext(t.Context(), os.Args[0], "__complete", "show", "ord")
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=completion", "REDIS_URL=redis://"+s.Addr())
	if out, err := cmd.Output(); err != nil || !strings.HasPrefix(string(out), "orders:42\n") {
		t.Errorf("got %q, %v, want orders:42", out, err)
	}
	for _, cmd := range commands(os.Stdout, os.Stderr).Commands() {
		if cmd.Name() != "version" && cmd.Example == "" {
			t.Errorf("%s has no example", cmd.Name())
		}
	}
}

// An empty value is mostly that of a variable which is not set. It is refused, and never stands for "anybody", "anything" or the default.
func TestEmptyValuesAreRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders"))
	for _, args := range [][]string{
		{"unlock", "orders", "--yes", "--owner", ""}, {"unlock", "orders", "--whoever", "--owner="}, {"unlock", "", "--whoever"}, {"unlock", "--whoever", "--", ""},
		{"wait", ""}, {"show", "stock", ""}, {"ls", ""}, {"ls", "-o", ""}, {"ls", "--redis", ""}, {"check", "--kind", ""}, {"demo", "--redis", ""},
		{"run", "stock", "--quorum", "", "--", "true"}, {"run", "stock", "", "--", "true"}, {"run", "", "--prefix", "shop:", "--", "true"},
	} {
		status, _, said := asked(t, url, args...)
		want(t, strings.Join(args, " "), status, cli.ExitUsage, said, "empty")
	}
	if s.Do(t.Context(), "EXISTS", "orders").Val() != int64(1) {
		t.Error("the lock was freed")
	}
	status, out, said := asked(t, url, "run", "stock", "--prefix", "", "--", "echo", "", "it ran")
	want(t, "what may be empty", status, cli.ExitOK, out+said, " it ran\n")
}
