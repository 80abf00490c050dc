package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// startNested starts a caller that holds outer, and waits for inner once start is closed.
// It returns when outer is held. done is closed when the caller has released both.
func startNested(t *testing.T, outer, inner holdfast.Lock, start <-chan struct{}) (done chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	held, done := make(chan struct{}), make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		_ = outer.Do(ctx, func(ctx context.Context) error {
			close(held)
			select {
			case <-start:
			case <-ctx.Done():
			}
			return inner.Do(ctx, func(context.Context) error { return nil })
		})
	}()
	t.Cleanup(func() { cancel(); <-done })
	redistest.Await(t, time.Minute, "the outer lock", held)
	return done
}

// seedUnconfirmedCycle writes a client whose only call waits for the lock that it holds.
// extra is appended to the members of that call's JSON object.
func seedUnconfirmedCycle(t *testing.T, rdb redis.UniversalClient, id, name, extra string) {
	t.Helper()
	needs, _ := json.Marshal([]waitgraph.Need{{Key: waitgraph.Key(name)}})
	calls := fmt.Sprintf(`[{"id":1,"needs":%s,"holds":["%s:1000000000000001"]%s}]`, needs, id, extra)
	rdb.HSet(t.Context(), name, id+":1000000000000001", 1)
	rdb.Expire(t.Context(), name, time.Hour)
	if err := rdb.HSet(t.Context(), "holdfast_client:"+id, "calls", calls).Err(); err != nil {
		t.Fatal(err)
	}
}

// seedCycle is like seedUnconfirmedCycle, but the client keeps confirming the cycle.
func seedCycle(t *testing.T, rdb redis.UniversalClient, id, name, extra string) {
	t.Helper()
	seedUnconfirmedCycle(t, rdb, id, name, extra)
	done := make(chan struct{})
	go func() { // ends with the test
		defer close(done)
		for ; t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			rdb.HIncrBy(t.Context(), "holdfast_client:"+id, "seq", 2)
		}
	}()
	t.Cleanup(func() { <-done })
}

func newTestTop(rdb redis.UniversalClient, prefix string) *top {
	return newTop(&redisConn{options: &options{stderr: io.Discard}, rdb: rdb, reader: inspect.New(rdb, prefix)}, "*")
}

// screenText returns what top shows on a terminal of 80 by 24.
func screenText(top *top) (text string) {
	for _, line := range top.lines(80, 24) {
		text += terminal.Text(line) + "\n"
	}
	return text
}

func wantMatch(t *testing.T, action, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("%s: got\n%s\nwant a match of %s", action, text, pattern)
		}
	}
}

// Two clients without WithDeadlockDetection deadlock on a and b, and c is stuck behind
// them. deadlocks and show report the cycle with its owners and call sites, as text and
// JSON, but not for an unrelated lock. top marks it only once it is confirmed. Unlocking
// one lock, as advised, resolves the deadlock.
func TestDeadlocksAreReported(t *testing.T) {
	t.Parallel()
	for name, connect := range deployments {
		t.Run(name, func(t *testing.T) {
			if name != "single" {
				redistest.Long(t)
			}
			t.Parallel()
			url, rdb := connect(t)
			testDeadlocksAreReported(t, url, rdb)
		})
	}
}

func testDeadlocksAreReported(t *testing.T, url string, rdb redis.UniversalClient) {
	connect := func(name string) *holdfast.Client {
		mapper := holdfast.WithNameMapper(func(name string) string { return "app:" + name })
		c, err := holdfast.New(rdb, mapper, holdfast.WithClientID(name+"-1"), holdfast.WithClientInfo(name),
			holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	billing, shop, start := connect("billing"), connect("shop"), make(chan struct{})
	defer lock(t, billing.RLock("other")).Unlock(context.Background())
	startNested(t, billing.RLock("a"), billing.ReadWriteLock("b").ReadLock(), start)
	shopDone := startNested(t, shop.ReadWriteLock("b").WriteLock(), shop.RLock("a"), start)
	startNested(t, shop.RLock("c"), shop.ReadWriteLock("b").ReadLock(), start)
	close(start)
	redistest.Eventually(t, 20*time.Second, "all calls and holds are published", func() bool {
		var calls, holds int
		for _, id := range []string{"billing-1", "shop-1"} {
			report := presence.ParseReport(id, rdb.HGetAll(t.Context(), "app:"+presence.KeyPrefix+id).Val(), 0)
			calls, holds = calls+len(report.Calls), holds+len(report.Holds)
		}
		return calls == 3 && holds == 4
	})

	programs := map[string]*clitest.Program{} // concurrent, because each waits for seconds
	for _, args := range []string{"deadlocks", "deadlocks c --json", "deadlocks other", "show a c other", "show b c other --json"} {
		programs[args] = clitest.Start(t, append(strings.Fields(args), "--redis", url, "--prefix", "app:")...)
	}
	result := func(args string, status int) string {
		t.Helper()
		p := programs[args]
		want(t, args, p.Status(time.Minute), status, p.Stderr.String())
		return p.Output()
	}
	const site = `holdfast/deadlocks_test\.go:\d+`
	wantMatch(t, "deadlocks", result("deadlocks", cli.ExitDeadlock), `^deadlock of 2 calls\n  1\.  `, `"holdfast unlock" one lock.\n$`,
		`billing on \S+, pid \d+ .*\n +owner  billing-1:\d+\n +holds  a, acquired at `+site+`\n +waits  [\d.]+s for b \(read\) at `+site+`\n`,
		`shop on \S+, pid \d+ .*\n +owner  shop-1:\d+\n +holds  b, acquired at `+site+`\n +waits  [\d.]+s for a at `+site+`\n`)
	wantMatch(t, "deadlocks of another lock", result("deadlocks other", cli.ExitOK), `^$`)
	wantMatch(t, "show", result("show a c other", cli.ExitOK), `^a  held, in a deadlock\n`, `\n  site     `+site+`\n`,
		`\ndeadlock of 2 calls\n`, `\nc  held, stuck behind a deadlock\n`, `\n  c is stuck behind this deadlock\n`, `\nother  held\n`)

	var deadlocks []lockstatus.Deadlock
	out := result("deadlocks c --json", cli.ExitDeadlock)
	if err := json.Unmarshal([]byte(out), &deadlocks); err != nil || len(deadlocks) != 1 || !slices.Equal(deadlocks[0].Behind, []lockstatus.Name{"c"}) {
		t.Fatalf("deadlocks: got %v in\n%s\nwant one, with c behind it", err, out)
	}
	wantMatch(t, "deadlocks", out, `"cycle"`, `"holds": "a"`, `"waits_for": "a"`, `"mode": "read"`, `"hold_site": "`+site, `"wait_site": "`+site, `"waits_ms": \d{4}`, `"name": "shop"`)
	var statuses []lockstatus.Status
	out = result("show b c other --json", cli.ExitOK)
	if err := json.Unmarshal([]byte(out), &statuses); err != nil || !statuses[0].Deadlocked || len(statuses[0].Deadlocks) != 1 ||
		statuses[1].Deadlocked || len(statuses[1].Deadlocks) != 1 || statuses[2].Deadlocked || statuses[2].Deadlocks != nil {
		t.Errorf("show: got %v in\n%s\nwant b in a deadlock and c behind it", err, out)
	}

	top := newTestTop(rdb, "app:")
	if top.update(top.readSnapshot(t.Context())); strings.Contains(screenText(top), "deadlock") {
		t.Errorf("top: got\n%s\nwant no mark before the confirmation", screenText(top))
	}
	redistest.Eventually(t, time.Minute, "top marks the cycle", func() bool {
		time.Sleep(200 * time.Millisecond)
		top.update(top.readSnapshot(t.Context()))
		return top.notice != ""
	})
	wantMatch(t, "top", screenText(top), `\n2 locks in a deadlock\n.*\n(. [ab] .* deadlock +0\n){2}`)
	top.mode, top.selected = detailMode, "a"
	wantMatch(t, "top", screenText(top), `\na  held, in a deadlock\ndeadlock of 2 calls\n`, `one lock\.\n  holder `)

	status, _, stderr := runCLI(t, url, "unlock", "a", "--prefix", "app:", "--yes")
	want(t, "unlock", status, cli.ExitOK, stderr)
	redistest.Await(t, time.Minute, "the other call in the cycle", shopDone)
	status, out, _ = runCLI(t, url, "deadlocks", "--prefix", "app:", "--json")
	want(t, "deadlocks afterwards", status, cli.ExitOK, out, "[]\n")
}

// The calls do not pass on the contexts of their holds, so their cycles are only possible
// deadlocks. They do not change the exit status, and JSON has them only with --possible.
// The calls keep waiting despite WithDeadlockDetection, and show reports no deadlock.
func TestPossibleDeadlocksAreReported(t *testing.T) {
	t.Parallel()
	url, rdb := deployments["single"](t)
	var held, ended sync.WaitGroup
	t.Cleanup(ended.Wait)
	held.Add(3)
	for name, order := range map[string][2]string{"billing": {"x", "y"}, "shop": {"y", "x"}, "report": {"self", "self"}} {
		c, err := holdfast.New(rdb, holdfast.WithClientID(name), holdfast.WithDeadlockDetection(),
			holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		ended.Go(func() {
			_, _ = c.RLock(order[0]).Lock(t.Context())
			held.Done()
			held.Wait()
			if _, err := c.RLock(order[1]).Lock(t.Context()); t.Context().Err() == nil {
				t.Errorf("%s: got %v, want it to keep waiting", name, err)
			}
		})
	}
	var deadlocks []lockstatus.Deadlock
	redistest.Eventually(t, time.Minute, "both cycles are printed", func() bool {
		time.Sleep(500 * time.Millisecond)
		status, out, stderr := runCLI(t, url, "deadlocks", "--json", "--possible")
		want(t, "deadlocks --json --possible", status, cli.ExitOK, stderr)
		return json.Unmarshal([]byte(out), &deadlocks) == nil && len(deadlocks) == 2 && strings.Count(out, `"possible": true`) == 2
	})

	const site = `holdfast/deadlocks_test\.go:\d+`
	status, out, stderr := runCLI(t, url, "deadlocks", "x", "y", "self")
	want(t, "deadlocks", status, cli.ExitOK, stderr)
	wantMatch(t, "deadlocks", stderr, `^$`)
	wantMatch(t, "deadlocks", out, `(?m)^possible deadlock of 2 calls$`, `(?m)^possible deadlock of 1 call$`, `hold\.Context`)
	for holds, waitsFor := range map[string]string{"x": "y", "y": "x", "self": "self"} {
		wantMatch(t, "deadlocks", out, `holds  `+holds+`, acquired at `+site+`\n +waits  [\d.]+s for `+waitsFor+` at `+site+`\n`)
	}
	status, out, stderr = runCLI(t, url, "deadlocks", "--json")
	want(t, "deadlocks --json", status, cli.ExitOK, stderr)
	wantMatch(t, "deadlocks --json", out, `^\[\]\n$`)
	wantMatch(t, "deadlocks --json", stderr, `add --possible`)
	status, out, _ = runCLI(t, url, "show", "x", "--json")
	if status != cli.ExitOK || strings.Contains(out, `"cycle"`) || strings.Contains(out, `"deadlocked": true`) {
		t.Errorf("show: got %d and\n%s\nwant no deadlock", status, out)
	}
}

// The processes in these cycles have stopped reporting, so they cannot confirm them.
// deadlocks and show report no deadlock, warn on stderr and exit with 0. Of five cycles,
// deadlocks names three and counts the rest.
func TestAnUnconfirmedCycleIsOnlyAWarning(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url := s.Client(t), "redis://"+s.Addr()
	for i := range 5 {
		seedUnconfirmedCycle(t, rdb, fmt.Sprint("paused-", i), fmt.Sprint("lock:", i), "")
		rdb.HSet(t.Context(), fmt.Sprint("holdfast_client:paused-", i), "ttl", 30_000) // has elapsed
	}
	for args, output := range map[string][]string{
		"deadlocks":        {`^$`, `^(.* is unconfirmed; .*paused.*\n){3}.* 2 more are unconfirmed\n$`},
		"deadlocks --json": {`^\[\]\n$`, `is unconfirmed`},
		"show lock:1":      {`^lock:1  held\n`, `^.* on lock:1 is unconfirmed.*\n$`},
	} {
		status, out, stderr := runCLI(t, url, strings.Fields(args)...)
		want(t, args, status, cli.ExitOK, stderr)
		wantMatch(t, args, out, output[0])
		wantMatch(t, args, stderr, output[1])
	}
}

// If --timeout ends the confirmation, show gets no error, does not mark the lock as
// deadlocked, and warns that deadlocks may be missing.
func TestShowOnlyWarnsIfDeadlockConfirmationTimesOut(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		seedUnconfirmedCycle(t, rdb, "paused", "a", "")
		var stderr strings.Builder
		conn := &redisConn{options: &options{stderr: &stderr}, rdb: rdb, reader: inspect.New(rdb, "")}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		statuses, _ := conn.readLocks(ctx, "a")
		if err := conn.awaitDeadlocks(ctx, statuses); err != nil || statuses[0].Deadlocked || !strings.Contains(stderr.String(), "may be missing") {
			t.Errorf("got %v, %+v, %q, want only a warning", err, statuses, &stderr)
		}
	})
}

// Unless a holder waits for another lock, show and top send no command to find deadlocks.
func TestDeadlockSearchStartsOnlyFromWaitingHolders(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	seedUnconfirmedCycle(t, rdb, "billing-7", "stuck", "")
	rdb.HSet(t.Context(), "other", "billing-7:2", 1)
	conn := newTestTop(rdb, "")
	statuses, err := conn.readLocks(t.Context(), "other", "stuck")
	if got := lockstatus.DeadlockSuspects(statuses); err != nil || !slices.Equal(got, []string{"stuck"}) {
		t.Fatalf("got %q, %v, want only stuck", got, err)
	}
	s.Do(t.Context(), "CONFIG", "RESETSTAT")
	_ = conn.awaitDeadlocks(t.Context(), statuses[:1])
	_, _ = conn.watcher.Confirmed(t.Context(), lockstatus.DeadlockSuspects(statuses[:1])...)
	if stats := s.Do(t.Context(), "INFO", "commandstats").String(); strings.Contains(stats, "eval") || strings.Contains(stats, "scan") {
		t.Errorf("got\n%s\nwant no reads", stats)
	}
}

// ls and top read plain locks without scripts, so a read-only user can run them. top
// notes that deadlocks may be missing, and the deadlocks command fails with NOPERM.
func TestLsAndTopWorkWithoutScriptPermissions(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	seedCycle(t, rdb, "billing-7", "orders", "")
	rdb.HSet(t.Context(), "holdfast_client:billing-7", "host", "host-3", "pid", 4711, "program", "billing", "name", strings.Repeat("x", 2000))
	s.Do(t.Context(), "ACL", "SETUSER", "viewer", "on", ">secret", "allkeys", "allchannels", "+@read", "+@connection", "+info", "+pubsub")
	url := "redis://viewer:secret@" + s.Addr()

	status, out, stderr := runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "orders ", " billing host-3/4711 ")
	top := newTestTop(s.Client(t, func(o *redis.Options) { o.Username, o.Password = "viewer", "secret" }), "")
	if top.update(top.readSnapshot(t.Context())); top.err != nil {
		t.Errorf("top: got %v, want no error", top.err)
	}
	wantMatch(t, "top", screenText(top), `\ndeadlocks may be missing: NOPERM`, `> orders .* billing host-3/4711 `)
	status, out, stderr = runCLI(t, url, "deadlocks")
	want(t, "deadlocks", status, cli.ExitFailure, out+stderr, "NOPERM")
}

// With a wrong name or prefix, "no deadlocks found" alone would be misleading.
func TestDeadlocksWarnsIfTheNamesOrPrefixMatchNothing(t *testing.T) {
	t.Parallel()
	url, rdb := deployments["single"](t)
	rdb.HSet(t.Context(), "orders", "c:1", 1)
	rdb.HSet(t.Context(), "holdfast_client:c", "name", "billing")
	for args, wantHint := range map[string]bool{"": false, "orders": false, "--prefix shop:": true, "ordres": true} {
		status, _, stderr := runCLI(t, url, append([]string{"deadlocks"}, strings.Fields(args)...)...)
		if got := strings.Contains(stderr, "check the names and --prefix"); status != cli.ExitOK || got != wantHint {
			t.Errorf("deadlocks %s: got %d and %q, want 0 and a hint: %v", args, status, stderr, wantHint)
		}
	}
}
