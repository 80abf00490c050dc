package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// ls, show and unlock accept a name in the escaped form that ls prints. run needs
// --escaped for that; without the flag, it locks the literal name and prints a hint.
func TestPrintedNamesWorkAsInput(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	for name, printed := range map[string]string{"o:a\tb": `o:a\tb`, "\xff\x00\\\" ": `\xff\x00\\"\x20`} {
		seedLock(t, s, name)
		status, stdout, _ := runCLI(t, url, "ls", printed)
		want(t, "ls", status, cli.ExitOK, stdout, printed)
		_, stdout, _ = runCLI(t, url, "ls", "-o", "json")
		var listed []lockstatus.Status
		if err := json.Unmarshal([]byte(stdout), &listed); err != nil {
			t.Fatal(err)
		}
		for _, input := range []string{printed, listed[0].Name} {
			status, stdout, _ = runCLI(t, url, "show", input)
			want(t, "show "+input, status, cli.ExitOK, stdout, printed+"  held")
		}
		status, _, stderr := runCLI(t, url, "run", printed, "--escaped", "-n", "--", "true")
		want(t, "run --escaped", status, cli.ExitBusy, stderr)
		status, _, stderr = runCLI(t, url, "run", printed, "-n", "--", "true")
		want(t, "run locks the literal name", status, cli.ExitOK, stderr, "--escaped")
		status, _, stderr = runCLI(t, url, "unlock", printed, "--yes")
		want(t, "unlock", status, cli.ExitOK, stderr, "was released")
	}
}

func TestWaitAcceptsAPrintedName(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "a\tb")
	status, _, stderr := runCLI(t, "redis://"+s.Addr(), "wait", `a\tb`, "--timeout", "3s")
	want(t, "wait", status, cli.ExitBusy, stderr)
}

// One name has a tab, and the other a backslash and a "t", so both print as a\tb. unlock
// refuses to guess while both are held. show and run use the literal name and print a
// hint. --escaped selects either lock, and rejects an invalid escape.
func TestAnAmbiguousNameNeedsTheEscapedFlag(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const literal, tab = `a\tb`, "a\tb"
	seedLock(t, s, literal)
	seedLock(t, s, tab)
	for _, c := range []struct {
		args         string
		status       int
		output, held string
	}{
		{`show a\tb`, cli.ExitOK, "--escaped", "1 1"},
		{`run a\tb -n -- true`, cli.ExitBusy, "--escaped", "1 1"},
		{`unlock a\tb --yes`, cli.ExitUsage, "ambiguous", "1 1"},
		{`unlock a\qb --yes --escaped`, cli.ExitUsage, "invalid escape", "1 1"},
		{`show a\\tb --escaped -o json`, cli.ExitOK, `"a\\tb"`, "1 1"},
		{`unlock a\tb --yes --escaped`, cli.ExitOK, "was released", "1 0"},
		{`unlock a\tb --yes`, cli.ExitOK, "was released", "0 0"},
	} {
		status, stdout, stderr := runCLI(t, "redis://"+s.Addr(), strings.Fields(c.args)...)
		want(t, c.args, status, c.status, stdout+stderr, c.output)
		got := fmt.Sprint(s.Do(t.Context(), "EXISTS", literal).Val(), s.Do(t.Context(), "EXISTS", tab).Val())
		if got != c.held {
			t.Errorf("%s: EXISTS of the literal name and the one with a tab: got %s, want %s", c.args, got, c.held)
		}
	}
}

// A name or prefix that looks mistyped causes a warning, but the command still succeeds.
func TestLikelyMistakesInNamesAreReported(t *testing.T) {
	t.Parallel()
	url := "redis://" + redistest.Start(t).Addr()
	for warning, args := range map[string][]string{
		`"orders\r" begins or ends with white space`: {"run", "orders\r", "--", "true"},
		`"shop:\n" begins or ends with white space`:  {"ls", "--prefix", "shop:\n"},
		`--prefix "-n" looks like a flag`:            {"run", "orders", "--prefix", "-n", "--", "true"},
		`--prefix "-redis"`:                          {"ls", "--prefix", "-redis"},
		"to match a pattern":                         {"wait", "orders:*"},
	} {
		status, _, stderr := runCLI(t, url, args...)
		want(t, fmt.Sprint(args), status, cli.ExitOK, stderr, warning)
	}
}

// Names are offered in escaped form. run offers those that need escapes only with
// --escaped. The last word is cobra's directive: ":4" disables file completion, and ":0"
// leaves completion to the shell.
func TestCompletionOffersLockNamesAndFlagValues(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "a\tb")
	seedLock(t, s, "orders")
	for line, want := range map[string]string{
		"show ":          `a\tb orders :4`,
		`unlock a\t`:     `a\tb :4`,
		"run ":           "orders :4",
		"run --escaped ": `a\tb orders :4`,
		"run orders -- ": ":0",
		"ls -o ":         "text json :4",
	} {
		words := strings.Split(line, " ")
		p := clitest.Start(t, append([]string{"__complete", words[0], "--redis", "redis://" + s.Addr(), "--timeout", "20s"}, words[1:]...)...)
		status := p.Status(redistest.HangTimeout)
		if got := strings.Join(strings.Fields(p.Output()), " "); status != cli.ExitOK || got != want {
			t.Errorf("%q: got %d, %q, want %q", line, status, got, want)
		}
	}
}

// Control characters from Redis never reach the terminal.
func TestControlCharactersFromRedisAreEscaped(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	names := []string{"\x1b[2Jgone", "a\nb", "a\u202eb", "\xff", "a\u009bb", `q"u"o`, "tab\tbed"}
	for _, name := range names {
		rdb.HSet(t.Context(), name, "evil:1", 1)
	}
	rdb.HSet(t.Context(), "holdfast_client:evil", "host", "\x1b]0;x\a", "program", "\x1b[31m", "name", "\x1b[1A")
	url := "redis://" + s.Addr()
	for _, args := range [][]string{{"ls"}, {"ls", "-o", "json"}, append([]string{"show"}, names...), append([]string{"show", "-o", "json"}, names...)} {
		status, out, stderr := runCLI(t, url, args...)
		if status != cli.ExitOK || strings.ContainsFunc(out+stderr, func(r rune) bool { return r < ' ' && r != '\n' || r >= 0x7f && r <= 0x9f || r == 0x202e }) {
			t.Errorf("%q: got %d, want 0 and no control characters:\n%q\n%q", args, status, out, stderr)
		}
		var statuses []lockstatus.Status
		if err := json.Unmarshal([]byte(out), &statuses); args[len(args)-1] == "json" && (err != nil || len(statuses) != len(names)) {
			t.Errorf("%q: got %v, %d locks, want %d", args, err, len(statuses), len(names))
		}
	}
}

// A name with a backslash is printed as it is typed in single quotes.
func TestNamesCanBePasted(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const name = `shop\orders`
	url, hold := "redis://"+s.Addr(), lock(t, newClient(t, s.Client(t), "billing-7").RLock(name))
	for _, args := range [][]string{{"ls"}, {"show", name}, {"unlock", name, "--owner", hold.Owner()}, {"unlock", name, "--yes"}} {
		if _, out, stderr := runCLI(t, url, args...); !strings.Contains(out+stderr, name) {
			t.Errorf("%q: got\n%s%s\nwant %s in it", args, out, stderr, name)
		}
	}
}
