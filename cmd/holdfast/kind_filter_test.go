package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestLsListsOnlyTheGivenKinds(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := newClient(t, s.Client(t), "billing-7")
	seedLock(t, s, "orders")
	seedLock(t, s, "queued")
	s.Client(t).RPush(t.Context(), "redisson_lock_queue:{queued}", "shop-1:1")
	seedLimiter(t, s.Client(t), "api")
	lock(t, client.ReadWriteLock("prices").ReadLock())
	if _, err := client.Semaphore("gpus", holdfast.WithInitialPermits(2)).Acquire(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ flags, names, note string }{
		{"--kind plain", "orders", ""},
		{"--kind RateLimiter,rw", "api prices", ""},
		{"--kind semaphore --kind latch", "gpus", ""},
		{"--kind latch", "", ""},
		{"--kind fair", "queued", "add --kind plain"},
		{"--kind fair,rlock", "orders queued", ""},
		{"--kind fenced", "orders", "all plain locks are listed"},
		{"--kind plain o*", "orders", ""},
	} {
		status, out, stderr := runCLI(t, s.Addr(), strings.Fields("ls --json "+c.flags)...)
		want(t, c.flags, status, cli.ExitOK, stderr, c.note)
		var statuses []lockstatus.Status
		err := json.Unmarshal([]byte(out), &statuses)
		var names []string
		for _, s := range statuses {
			names = append(names, s.Name)
		}
		if got := strings.Join(names, " "); err != nil || statuses == nil || got != c.names || c.note == "" && stderr != "" {
			t.Errorf("%s: got %q, %v, %q, want an array of %q", c.flags, got, err, stderr, c.names)
		}
	}
	status, _, stderr := runCLI(t, s.Addr(), "ls", "orders", "--kind", "rw")
	want(t, "a name of another kind", status, cli.ExitOK, stderr, `no lock of this kind is named "orders"`)
}

// The error needs neither Redis nor a terminal. "fair," is what remains of "fair, rw".
func TestAnUnknownKindToListIsAUsageError(t *testing.T) {
	t.Parallel()
	const kinds = "one of plain, fair, fenced, rw, semaphore, permits, latch, ratelimiter, got "
	for args, message := range map[string]string{
		"ls --kind fair,Spin": kinds + `"Spin"`, "top --kind multi": kinds + `"multi"`,
		"ls --kind fair, rw": "without spaces", "ls --kind=": "must not be empty",
	} {
		status, _, stderr := runCLI(t, "redis://127.0.0.1:1", strings.Fields(args)...)
		want(t, args, status, cli.ExitUsage, stderr, message)
	}
}

// A fair lock that loses its waiters leaves the filter, but is not free.
func TestTopFiltersByKindBeforeItFillsTheScreen(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	for i := range 30 {
		seedLock(t, s, "a"+strings.Repeat("x", i))
	}
	seedLock(t, s, "queued")
	rdb.RPush(t.Context(), "redisson_lock_queue:{queued}", "shop-1:1")
	top := newTestTop(rdb, "")
	top.kinds = kindFilter{fairKind}
	top.update(top.readSnapshot(t.Context()))
	wantMatch(t, "top", screenText(top), `--kind fair: 1 lock held\n.*add --kind plain\n.*\n> queued .*\n\n`)
	top.mode = detailMode
	rdb.Del(t.Context(), "redisson_lock_queue:{queued}")
	top.update(top.readSnapshot(t.Context()))
	wantMatch(t, "top", screenText(top), `queued is free or no longer matches --kind`)
}
