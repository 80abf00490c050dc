package main

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A server that does not suit is told in lines for programs, one a problem.
func TestCheckFindsProblems(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")
	status, out, said := asked(t, "redis://"+s.Addr(), "check")
	want(t, "check", status, cli.ExitFailure, out+said, "allkeys-lru")
	if strings.Count(out, "\n") != 1 || said != "" {
		t.Errorf("got %q and %q, want one line of output", out, said)
	}
}

// Each kind has rights of its own.
func TestCheckOfEachKind(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">x", "~*", "&*", "+@all", "-set", "-incrby", "-hdel")
	for kind, says := range map[string]string{"fenced": "fenced lock: ", "rw": "read lock: ", "semaphore": "semaphore: ", "permits": "permits: ", "latch": "latch: "} {
		status, out, said := asked(t, "redis://locker:x@"+s.Addr(), "check", "--kind", kind)
		want(t, "check --kind "+kind, status, cli.ExitFailure, out+said, says)
	}
	status, out, said := asked(t, "redis://"+s.Addr(), "check", "--kind", "spin")
	want(t, "check --kind spin", status, cli.ExitUsage, out+said, "fenced, rw, semaphore, permits, latch")
}
