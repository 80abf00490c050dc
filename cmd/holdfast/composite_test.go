package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestACompositeNameIsNotReportedAsFree(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "b")
	client := newClient(t, s.Client(t), "billing-7")
	members := []holdfast.Lock{client.RLock("b")}
	for i := range 12 {
		members = append(members, client.RLock(fmt.Sprintf("c%0100d", i)))
	}
	_, err := client.MultiLock(members...).Lock(t.Context(), holdfast.WithWait(0))
	abridged := strings.Split(fmt.Sprint(err), `"`)[1]
	const held = `"b" is held`
	for _, c := range []struct {
		args   []string
		status int
		stderr string
	}{
		{[]string{"show", "multi(a, b)"}, cli.ExitUsage, held},
		{[]string{"show", abridged, "--json"}, cli.ExitUsage, "and others"},
		{[]string{"show", `multi(\x1b[2J, b)`, "--escaped"}, cli.ExitUsage, `members: "\x1b[2J", "b"`},
		{[]string{"show", "\ufeff\"multi(a,b)\"\r"}, cli.ExitUsage, held},
		{[]string{"wait", "red(b, b, b)"}, cli.ExitUsage, "on each server"},
		{[]string{"unlock", "red(b)", "--yes"}, cli.ExitUsage, held},
		{[]string{"deadlocks", "multi(red(a(1), a(1)), red(b, b))"}, cli.ExitUsage, `members: "a(1)", "b"`},
		{[]string{"resize", "red(b)", "--add", "1"}, cli.ExitUsage, held},
		{[]string{"ls", "multi(a, b)", "--json"}, cli.ExitOK, `members: "a", "b"`},
		{[]string{"run", "multi(a, b)", "--", "true"}, cli.ExitOK, "does not exclude"},

		// Without a held member, the name may be that of a single lock.
		{[]string{"show", "red(a)"}, cli.ExitFree, "quorum lock"},
		{[]string{"unlock", "red(a)", "--yes"}, cli.ExitFree, "quorum lock"},
		{[]string{"wait", "multi(a)"}, cli.ExitOK, "multi lock"},
	} {
		status, stdout, stderr := runCLI(t, s.Addr(), c.args...)
		want(t, fmt.Sprintf("%q", c.args), status, c.status, stderr, c.stderr)
		if got := stdout + stderr; strings.Contains(got, "free") || strings.Contains(got, "\x1b") {
			t.Errorf(`%q: got %q, want neither "free" nor a control character`, c.args, got)
		}
	}
}

func TestASingleLockMayHaveACompositeName(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "x")
	seedLock(t, s, "red(x)")
	for _, c := range []struct {
		args   string
		status int
	}{
		{"ls red(x)", cli.ExitOK},
		{"show red(x)", cli.ExitOK},
		{`run red\x28x) --escaped -n -- true`, cli.ExitBusy},
		{"unlock red(x) --yes", cli.ExitOK},
		{`show red\x28x) --escaped`, cli.ExitFree},
	} {
		if status, _, stderr := runCLI(t, s.Addr(), strings.Fields(c.args)...); status != c.status || strings.Contains(stderr, "quorum") {
			t.Errorf("%s: got %d, %q, want %d without a hint", c.args, status, stderr, c.status)
		}
	}
}

func TestTopExplainsACompositeName(t *testing.T) {
	top := newTop(&redisConn{options: &options{}, label: "redis"}, "red(a)")
	if got := top.summary(); !strings.Contains(got, "member") {
		t.Errorf("got %q, want a hint about members", got)
	}
}

func TestAListOfNamesInOneArgumentGetsAWarning(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "x,y")
	for _, c := range []struct {
		args   string
		status int
		warns  bool
	}{
		{"run a,b -- true", cli.ExitOK, true},
		{"run a ,b -- true", cli.ExitOK, true},
		{"run x,y -n -- true", cli.ExitBusy, true},
		{`run x\x2cy --escaped -n -- true`, cli.ExitBusy, false},
		{"run multi(a,b) -- true", cli.ExitOK, false},
		{"show a,b", cli.ExitFree, true},
		{"wait a,b", cli.ExitOK, true},
		{"unlock a,b --yes", cli.ExitFree, true},
		{"show x,y", cli.ExitOK, false},
	} {
		status, _, stderr := runCLI(t, s.Addr(), strings.Fields(c.args)...)
		if status != c.status || strings.Contains(stderr, "not a list") != c.warns {
			t.Errorf("%s: got %d, %q, want %d and warning %v", c.args, status, stderr, c.status, c.warns)
		}
	}
}
