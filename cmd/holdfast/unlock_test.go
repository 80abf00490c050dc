package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// With two readers, unlock needs --owner to release one, or --whoever to release both. A
// writer's owner works with or without ":write", and another owner is refused. A holdfast
// writer that also reads keeps its read hold. Released holders get ErrLost.
func TestUnlockReleasesOneReaderAllReadersOrTheWriter(t *testing.T) {
	server := redistest.Start(t)
	url := "redis://" + server.Addr()
	prices := newClient(t, server.Client(t), "shop").ReadWriteLock("prices")
	unlock := func(args ...string) (int, string) {
		status, _, stderr := runCLI(t, url, append([]string{"unlock", "prices"}, args...)...)
		return status, stderr
	}
	wantUnlock := func(action string, h holdfast.Hold, want error) {
		t.Helper()
		if err := h.Unlock(context.Background()); !errors.Is(err, want) {
			t.Errorf("%s: Unlock: got %v, want %v", action, err, want)
		}
	}

	one, two := lock(t, prices.ReadLock()), lock(t, prices.ReadLock())
	status, stderr := unlock("--yes")
	want(t, "unlock of two readers", status, 2, stderr, "2 holders", "--owner", "--whoever")
	status, stderr = unlock("--owner", one.Owner())
	want(t, "unlock of one reader", status, 0, stderr, "prices: released the hold of "+one.Owner()+"; still held by 1 other reader\n")
	wantUnlock("the released reader", one, holdfast.ErrLost)
	wantUnlock("the other reader", two, nil)

	one, two = lock(t, prices.ReadLock()), lock(t, prices.ReadLock())
	status, stderr = unlock("--whoever", "--yes")
	want(t, "unlock of all readers", status, 0, stderr, "was released")
	wantUnlock("the first reader", one, holdfast.ErrLost)
	wantUnlock("the second reader", two, holdfast.ErrLost)

	for _, owner := range []func(h holdfast.Hold) string{holdfast.Hold.Owner, func(h holdfast.Hold) string { return h.Owner()[:len(h.Owner())-len(":write")] }} {
		writes := lock(t, prices.WriteLock())
		status, stderr = unlock("--owner", "shop:1")
		want(t, "unlock of another owner", status, 4, stderr, "is held by")
		status, stderr = unlock("--owner", owner(writes))
		want(t, "unlock of a writer", status, 0, stderr, "was released")
		wantUnlock("the writer", writes, holdfast.ErrLost)
	}

	writes := lock(t, prices.WriteLock())
	reads, err := prices.ReadLock().Lock(writes.Context(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	status, stderr = unlock("--owner", writes.Owner())
	want(t, "unlock of a writer that also reads", status, 0, stderr, "still held by 1 other reader")
	wantUnlock("the write", writes, holdfast.ErrLost)
	wantUnlock("the read", reads, nil)
}

// A Java thread that writes and reads has one owner for both holds, and loses both.
func TestUnlockReleasesBothHoldsOfARedissonThread(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb, url, ctx := server.Client(t), "redis://"+server.Addr(), t.Context()
	const java = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:42"
	for _, args := range [][]string{{"--owner", java}, {"--owner", java + ":write"}, {"--yes"}, {"--whoever", "--yes"}} {
		rdb.HSet(ctx, "prices", "mode", "write", java+":write", 1, java, 1)
		rdb.PExpire(ctx, "prices", time.Minute)
		rdb.Set(ctx, "{prices}:"+java+":rwlock_timeout:1", 1, time.Minute)
		status, _, stderr := runCLI(t, url, append([]string{"unlock", "prices"}, args...)...)
		want(t, fmt.Sprint("unlock ", args), status, cli.ExitOK, stderr, "prices was released")
		if left := rdb.HGetAll(ctx, "prices").Val(); len(left) > 0 {
			t.Errorf("unlock %v: got the fields %v, want none", args, left)
		}
	}
}

// Of 2,500 readers, show lists 1,000 and counts the rest, and ls prints the total. unlock
// releases one reader with --owner and all with --whoever. It refuses an unknown owner,
// and --yes alone.
func TestCommandsHandleThousandsOfReaders(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb, url, ctx := server.Client(t), "redis://"+server.Addr(), t.Context()
	const readers = 2500
	fields := []any{"mode", "read"}
	for i := range readers {
		fields = append(fields, fmt.Sprint("shop-1:", 1_000_000_000_000_001+i), 1)
		rdb.Set(ctx, fmt.Sprint("{catalog}:shop-1:", 1_000_000_000_000_001+i, ":rwlock_timeout:1"), 1, time.Hour)
	}
	rdb.HSet(ctx, "catalog", fields...)
	rdb.PExpire(ctx, "catalog", time.Hour)

	status, shown, stderr := runCLI(t, url, "show", "catalog")
	want(t, "show", status, cli.ExitOK, shown+stderr, "catalog  held by 2500 readers\n", "  …  ", "1500 more\n")
	status, out, stderr := runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "catalog ", "2500 readers, shop-1 …")
	for i := range readers {
		if owner := fmt.Sprint("shop-1:", 1_000_000_000_000_001+i); !slices.Contains(strings.Fields(shown), owner) { // not listed
			status, _, stderr = runCLI(t, url, "unlock", "catalog", "--owner", owner)
			want(t, "unlock of one reader", status, cli.ExitOK, stderr)
			if rdb.HExists(ctx, "catalog", owner).Val() {
				t.Errorf("got the reader %s, want it released", owner)
			}
			break
		}
	}
	status, _, stderr = runCLI(t, url, "unlock", "catalog", "--owner", "shop-2:1")
	want(t, "unlock of an unknown owner", status, cli.ExitOtherOwner, stderr, "nothing was released")
	status, _, stderr = runCLI(t, url, "unlock", "catalog", "--yes")
	want(t, "unlock without an owner", status, cli.ExitUsage, stderr, "has 2499 holders")
	status, _, stderr = runCLI(t, url, "unlock", "catalog", "--whoever", "--yes")
	want(t, "unlock of all readers", status, cli.ExitOK, stderr, "was released")
	if rdb.Exists(ctx, "catalog").Val() != 0 {
		t.Error("got a held lock, want it released")
	}
}

// The script in docs/internals/redis-operators.md releases only the given owner, and
// deletes the key after the last one. The documented message then wakes a waiting writer
// before its next poll.
func TestTheDocumentedScriptReleasesEveryLockType(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, testDocumentedReleaseScript)
}

func testDocumentedReleaseScript(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/redis-operators.md")
	if err != nil {
		t.Fatal(err)
	}
	script := regexp.MustCompile(`redis-cli EVAL "([^"]*)" 1 `).FindSubmatch(page)[1]
	server := redistest.Start(t)
	rdb := server.Client(t)
	client := newClient(t, rdb, "shop")
	prices := client.ReadWriteLock("prices")
	runDocumentedScript := func(name, owner string, want int64) {
		t.Helper()
		if got := server.Do(t.Context(), "EVAL", string(script), 1, name, owner).Val(); got != want {
			t.Errorf("release %s from %s: got %v, want %d", name, owner, got, want)
		}
	}
	writer, reader := prices.WriteLock(), prices.ReadLock()

	one, two := lock(t, reader), lock(t, reader)
	next := startWaiter(t, writer)
	time.Sleep(100 * time.Millisecond) // the writer subscribes
	runDocumentedScript("prices", "shop:1", 0)
	runDocumentedScript("prices", one.Owner(), 1)
	if left := rdb.HGetAll(t.Context(), "prices").Val(); len(left) != 2 {
		t.Errorf("after releasing one of two readers: got %v, want the other one", left)
	}
	runDocumentedScript("prices", two.Owner(), 1)
	wake := regexp.MustCompile("`'(redisson_rwlock:{)lock:orders:42(})'`, and the message is 1").FindSubmatch(page)
	if wake == nil {
		t.Fatal("the page does not name the channel of a read/write lock")
	}
	channel := string(wake[1]) + "prices" + string(wake[2])
	if want := keys.ReadWriteChannel("prices"); channel != want {
		t.Errorf("the documented channel: got %q, want %q", channel, want)
	}
	server.Do(t.Context(), "PUBLISH", channel, 1)
	woken := redistest.Await(t, 100*time.Millisecond, "the message wakes the writer", next)
	runDocumentedScript("prices", woken.Owner(), 1)
	for name, l := range map[string]holdfast.Lock{"plain": client.RLock("plain"), "fair": client.FairLock("fair"), "fenced": client.FencedLock("fenced")} {
		h := lock(t, l)
		runDocumentedScript(name, "shop:1", 0)
		runDocumentedScript(name, h.Owner(), 1)
	}
	if n := rdb.Exists(t.Context(), "prices", "plain", "fair", "fenced").Val(); n != 0 {
		t.Errorf("got %d lock keys, want none", n)
	}
}

// unlock, show and wait refuse a string. A hash that looks like a lock but has no TTL is
// listed as "plain?", and kept even with --whoever. A name is never treated as a
// pattern. The last cases check unrelated usage errors of ls and run.
func TestCommandsRefuseKeysThatAreNotLocks(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url := s.Client(t), "redis://"+s.Addr()
	rdb.HSet(t.Context(), "seen:1", "user:17", 3)
	rdb.Set(t.Context(), "text", "a", 0)
	status, out, _ := runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out, "plain?")
	for _, c := range []struct {
		args    string
		status  int
		message string
	}{
		{"unlock seen:1 --yes", cli.ExitFailure, "may not be a lock"},
		{"unlock text --yes", cli.ExitFailure, "is not a lock"},
		{"show text", cli.ExitFailure, ""},
		{"wait text", cli.ExitFailure, "is not a lock"},
		{"show orders:*", cli.ExitFree, `to match a pattern, use "holdfast ls"`},
		{"unlock orders:* --yes", cli.ExitFree, `to match a pattern, use "holdfast ls"`},
		{"unlock seen:1 --yes --whoever", cli.ExitFailure, "other data"},
		{"ls -o xml", cli.ExitUsage, "text or json"},
		{"run a --lease 10ms -- true", cli.ExitUsage, "--lease must be at least 100ms"},
		{"run a --wait -1s -- true", cli.ExitUsage, "non-negative"},
		{"run a true", cli.ExitUsage, `"--" and a command`},
	} {
		status, _, stderr := runCLI(t, url, strings.Fields(c.args)...)
		want(t, c.args, status, c.status, stderr, c.message)
	}
}

func TestUnlockRefusesAnOverlongOwnerWithoutRepeatingIt(t *testing.T) {
	server := redistest.Start(t)
	status, _, stderr := runCLI(t, "redis://"+server.Addr(), "unlock", "prices", "--owner", strings.Repeat("x", keys.MaxName+1))
	want(t, "unlock", status, cli.ExitUsage, stderr, "--owner is 4097 bytes long")
	if strings.Contains(stderr, "xxxx") {
		t.Errorf("got %.200q, want an error without the owner", stderr)
	}
}

// The HOLDER column of ls names a client, whose next hold has another owner. unlock
// releases nothing for it, and prints the owner to pass instead.
func TestUnlockExplainsThatAClientIsNotAnOwner(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	const java = "6f1c2a9e-3b4d-4c5e-8f70-1a2b3c4d5e6f"
	rdb.HSet(t.Context(), "stock", java+":17", 1)
	rdb.Expire(t.Context(), "stock", time.Hour)
	seedLock(t, s, "orders")
	lock(t, newClient(t, rdb, "shop-1").ReadWriteLock("prices").ReadLock())
	second := lock(t, newClient(t, rdb, "shop-2").ReadWriteLock("prices").ReadLock())
	for _, c := range []struct{ name, client, owner string }{
		{"orders", "billing-7", "billing-7:1000000000000001"},
		{"stock", "Redisson " + java, java + ":17"},
		{"prices", "shop-2", second.Owner()},
	} {
		status, _, stderr := runCLI(t, s.Addr(), "unlock", c.name, "--owner", c.client)
		want(t, c.client, status, cli.ExitOtherOwner, stderr, "is a client, not an owner", "--owner "+c.owner+"\n")
		status, _, stderr = runCLI(t, s.Addr(), "unlock", c.name, "--owner", c.owner)
		want(t, c.owner, status, cli.ExitOK, stderr)
	}
}
