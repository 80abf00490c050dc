package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestPrintedNamesWorkAsInput(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	for name, printed := range map[string]string{"o:a\tb": `o:a\tb`, "\xff\x00\\\" ": `\xff\x00\\"\x20`} {
		plantLock(t, s, name)
		status, stdout, _ := asked(t, url, "ls", printed)
		want(t, "ls", status, exitOK, stdout, printed)
		_, stdout, _ = asked(t, url, "ls", "-o", "json")
		var listed []sight
		if err := json.Unmarshal([]byte(stdout), &listed); err != nil {
			t.Fatal(err)
		}
		for _, input := range []string{printed, listed[0].Name} {
			status, stdout, _ = asked(t, url, "show", input)
			want(t, "show "+input, status, exitOK, stdout, printed+"  held")
		}
		status, _, stderr := asked(t, url, "run", printed, "--escaped", "-n", "--", "true")
		want(t, "run --escaped", status, exitBusy, stderr)
		status, _, stderr = asked(t, url, "run", printed, "-n", "--", "true")
		want(t, "run locks the literal name", status, exitOK, stderr, "--escaped")
		status, _, stderr = asked(t, url, "unlock", printed, "--yes")
		want(t, "unlock", status, exitOK, stderr, "was freed")
	}
}

func TestWaitAcceptsAPrintedName(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s := redistest.Start(t)
	plantLock(t, s, "a\tb")
	status, _, stderr := asked(t, "redis://"+s.Addr(), "wait", `a\tb`, "--timeout", "3s")
	want(t, "wait", status, exitBusy, stderr)
}

func TestTwoLocksThatPrintAlike(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const literal, tab = `a\tb`, "a\tb"
	plantLock(t, s, literal)
	plantLock(t, s, tab)
	for _, c := range []struct {
		args         string
		status       int
		output, held string
	}{
		{`show a\tb`, exitOK, "--escaped", "1 1"},
		{`run a\tb -n -- true`, exitBusy, "--escaped", "1 1"},
		{`unlock a\tb --yes`, exitUsage, "ambiguous", "1 1"},
		{`unlock a\qb --yes --escaped`, exitUsage, "invalid escape", "1 1"},
		{`show a\\tb --escaped -o json`, exitOK, `"a\\tb"`, "1 1"},
		{`unlock a\tb --yes --escaped`, exitOK, "was freed", "1 0"},
		{`unlock a\tb --yes`, exitOK, "was freed", "0 0"},
	} {
		status, stdout, stderr := asked(t, "redis://"+s.Addr(), strings.Fields(c.args)...)
		want(t, c.args, status, c.status, stdout+stderr, c.output)
		got := fmt.Sprint(s.Do(t.Context(), "EXISTS", literal).Val(), s.Do(t.Context(), "EXISTS", tab).Val())
		if got != c.held {
			t.Errorf("%s: got locks %s, want %s", c.args, got, c.held)
		}
	}
}

func TestLikelyMistakesInNamesAreReported(t *testing.T) {
	t.Parallel()
	url := "redis://" + redistest.Start(t).Addr()
	for warning, args := range map[string][]string{
		`"orders\r" begins or ends with white space`: {"run", "orders\r", "--", "true"},
		`"shop:\n" begins or ends with white space`:  {"ls", "--prefix", "shop:\n"},
		`--prefix "-n" looks like a flag`:            {"run", "orders", "--prefix", "-n", "--", "true"},
		`--prefix "-redis"`:                          {"ls", "--prefix", "-redis"},
		"for a pattern":                              {"wait", "orders:*"},
	} {
		status, _, stderr := asked(t, url, args...)
		want(t, fmt.Sprint(args), status, exitOK, stderr, warning)
	}
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	plantLock(t, s, "a\tb")
	plantLock(t, s, "orders")
	for line, want := range map[string]string{
		"show ":          `a\tb orders :4`,
		`unlock a\t`:     `a\tb :4`,
		"run ":           "orders :4",
		"run --escaped ": `a\tb orders :4`,
		"run orders -- ": ":0",
		"ls -o ":         "text json :4",
	} {
		words := strings.Split(line, " ")
		p := start(t, append([]string{"__complete", words[0], "--redis", "redis://" + s.Addr(), "--timeout", "20s"}, words[1:]...)...)
		status := p.status(redistest.HangTimeout)
		if got := strings.Join(strings.Fields(p.output()), " "); status != exitOK || got != want {
			t.Errorf("%q: got %d, %q, want %q", line, status, got, want)
		}
	}
}
