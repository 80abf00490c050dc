package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestCheckOnlyWarnsAboutAnEvictionPolicy(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru")
	status, _, stderr := runCLI(t, "redis://"+s.Addr(), "check")
	want(t, "check", status, cli.ExitOK, stderr, "maxmemory-policy is volatile-lru", "locks work, with 1 warning")
}

func TestCheckPrintsOneLinePerProblemAndFails(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	mustDo(t, s, "REPLICAOF 127.0.0.1 "+strconv.Itoa(redistest.Start(t).Port))
	status, out, stderr := runCLI(t, "redis://"+s.Addr(), "check")
	want(t, "check", status, cli.ExitFailure, out+stderr, "server: ", "replica")
	if strings.Count(out, "\n") != 1 || stderr != "" {
		t.Errorf("got %q and %q, want one line of output", out, stderr)
	}
}

// Each lock type needs different ACL permissions. For a user who lacks some, check fails
// and names the type. An unknown --kind is a usage error that lists the valid ones.
func TestCheckTestsThePermissionsOfTheGivenKind(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">x", "~*", "&*", "+@all", "-set", "-incrby", "-hdel")
	for kind, message := range map[string]string{"fenced": "fenced lock: ", "rw": "read lock: ", "semaphore": "semaphore: ", "permits": "permits: ", "latch": "latch: ", "ratelimiter": "ratelimiter: "} {
		status, out, stderr := runCLI(t, "redis://locker:x@"+s.Addr(), "check", "--kind", kind)
		want(t, "check --kind "+kind, status, cli.ExitFailure, out+stderr, message)
	}
	status, out, stderr := runCLI(t, "redis://"+s.Addr(), "check", "--kind", "spin")
	want(t, "check --kind spin", status, cli.ExitUsage, out+stderr, "fenced, rw, semaphore, permits, latch, ratelimiter")
}
