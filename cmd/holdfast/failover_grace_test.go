package main

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

const epochMarker = script.MarkerName + script.EpochSuffix

// restartFromSnapshot restarts a server on which run has been used, so that the next client
// finds the epoch marker of the previous process.
func restartFromSnapshot(t *testing.T, s *redistest.Server) {
	t.Helper()
	status, _, stderr := runLine(t, s.Addr(), "run a -- true")
	want(t, "first use", status, cli.ExitOK, stderr)
	if stderr != "" {
		t.Errorf("first use: got %q, want no message", stderr)
	}
	mustDo(t, s, "SAVE")
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
}

// startInGrace starts a server that has just begun a grace period of an hour.
func startInGrace(t *testing.T) *redistest.Server {
	t.Helper()
	s := redistest.Start(t)
	restartFromSnapshot(t, s)
	status, _, stderr := runLine(t, s.Addr(), "check --failover-grace 1h")
	want(t, "check", status, cli.ExitOK, stderr, "failover grace period")
	return s
}

// By default, a run that tries once waits for 5 s after a restart, and then runs its command.
func TestRunWaitsThroughTheGracePeriodByDefault(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	restartFromSnapshot(t, s)
	began := time.Now()
	status, out, stderr := runLine(t, s.Addr(), "run a -n -- echo ran")
	want(t, "run", status, cli.ExitOK, out+stderr, "ran\n", "new locks wait for the failover grace period")
	if got := time.Since(began); got < script.DefaultGrace-10*time.Millisecond { // Redis rounds to milliseconds
		t.Errorf("run took %v, want at least %v", got, script.DefaultGrace)
	}
}

// A wait that is shorter than the period does not make run fail, even if it is too short for a
// round trip.
func TestTheGracePeriodDoesNotCountTowardTheWait(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"a --wait 1ms", "a b --wait 500ms", "gpu --kind semaphore --permits 2 --wait 500ms"} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			restartFromSnapshot(t, s)
			status, out, stderr := runLine(t, s.Addr(), "run "+args+" --failover-grace 2s -- echo ran")
			want(t, "run", status, cli.ExitOK, out+stderr, "ran\n", "new locks wait for the failover grace period")
		})
	}
}

func TestRunWithoutAGracePeriodIgnoresThatOfTheServer(t *testing.T) {
	t.Parallel()
	s := startInGrace(t)
	for _, lock := range []string{"a", "a b", "a --kind fair", "a --kind fenced", "gpu --kind semaphore --permits 2"} {
		status, out, stderr := runLine(t, s.Addr(), "run "+lock+" --failover-grace 0 -- echo ran")
		want(t, lock, status, cli.ExitOK, out+stderr, "ran\n")
	}
}

func TestRunAndCheckFailWhileRedisWouldEvictALock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory-policy", "volatile-ttl")
	ctx, rdb := t.Context(), s.Client(t)
	rdb.SetRange(ctx, "ballast", 60<<20, "x")
	used, err := strconv.Atoi(rdb.InfoMap(ctx, "memory").Item("Memory", "used_memory"))
	if err != nil {
		t.Fatal(err)
	}
	mustDo(t, s, "CONFIG SET maxmemory "+strconv.Itoa(used+2<<20))
	proxy := faultproxy.New(t, s.Addr(), 1)
	proxy.Decide(func(faultproxy.Command) faultproxy.Decision { // Redis evicts the page before each command
		rdb.Eval(ctx, "redis.call('SETRANGE', 'page', 3e6, 'x') return redis.call('EXPIRE', 'page', 2)", nil)
		return faultproxy.Pass
	})
	status, _, stderr := runLine(t, proxy.Addr(), "run a -E 0 -- true")
	want(t, "run", status, cli.ExitFailure, stderr, "volatile-ttl would evict the lock")
	status, out, _ := runLine(t, proxy.Addr(), "check")
	want(t, "check", status, cli.ExitFailure, out, "eviction: ", "volatile-ttl would evict the lock")
}

func TestCheckReportsAGracePeriodOnce(t *testing.T) {
	t.Parallel()
	s := startInGrace(t)
	status, _, stderr := runLine(t, s.Addr(), "check")
	want(t, "check", status, cli.ExitOK, stderr, "holdfast: warning: "+s.Addr()+": no new lock is granted yet: the server",
		"\nlocks will work once the failover grace period has ended\n")
	if strings.Count(stderr, "warning") != 1 || strings.Contains(stderr, "recovery delay") {
		t.Errorf("got %q, want one warning, and no mention of a recovery delay", stderr)
	}
}

// The advice relies on the grace period only if that is on, and the user may write its marker.
func TestCheckAdviceDependsOnTheGracePeriod(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	mustDo(t, s, "ACL SETUSER locker on >x ~*holdfast-check* &* +@all")
	const unprotected = "replicas.\nTo preserve mutual exclusion across restarts, use:"
	for _, c := range []struct{ user, flags, result, advice string }{
		{"", "", "no problems found", "A grace period of 5s preserves"},
		{"", "--failover-grace 1m", "no problems found", "A grace period of 1m preserves"},
		{"", "--failover-grace 0", "no problems found", unprotected},
		{"locker:x@", "", "grace period is inactive", unprotected},
	} {
		status, _, stderr := runLine(t, c.user+s.Addr(), "check "+c.flags)
		want(t, c.user+c.flags, status, cli.ExitOK, stderr, c.result, c.advice)
	}
}

// wantGraceShown checks whether show reports most of an hour in failover_grace.
func wantGraceShown(t *testing.T, url, args string, shown bool) {
	t.Helper()
	_, out, stderr := runLine(t, url, "show --json "+args)
	var statuses []struct {
		Grace map[string]int64 `json:"failover_grace"`
	}
	if err := json.Unmarshal([]byte(out), &statuses); err != nil || len(statuses) != 1 {
		t.Fatalf("show %s: got %v from %s%s, want one lock", args, err, out, stderr)
	}
	grace := statuses[0].Grace
	left := time.Duration(grace["left_ms"]) * time.Millisecond
	if shown != (grace != nil) || shown && (left > time.Hour || left < time.Hour/2) {
		t.Errorf("show %s: got %s, want a grace period of almost an hour: %v", args, out, shown)
	}
}

// show omits the period for a held lock, a rate limiter and another prefix.
func TestShowExplainsAFreeLockDuringTheGracePeriod(t *testing.T) {
	t.Parallel()
	s := startInGrace(t)
	status, out, stderr := runLine(t, s.Addr(), "show a")
	want(t, "show", status, cli.ExitFree, out+stderr, "a  free, but not granted during the server's failover grace period", "ends in ")
	wantGraceShown(t, s.Addr(), "a", true)
	wantNoDelay(t, s.Addr(), "a")

	seedLock(t, s, "held")
	if err := newClient(t, s.Client(t), "billing-7").RateLimiter("api", 10, time.Hour).TryAcquire(t.Context(), 1, 0); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"held", "api", "--prefix other: a"} {
		wantGraceShown(t, s.Addr(), args, false)
	}
}

// Both nodes have a marker, but only one is in a grace period.
func TestShowReadsTheGracePeriodOfTheLocksClusterNode(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	url, elsewhere := c.Nodes[0].Addr(), "b"
	for c.MasterOf("shop:"+elsewhere) == c.MasterOf("shop:a") {
		elsewhere += "b"
	}
	runLine(t, url, "run --prefix shop: a "+elsewhere+" -- true")
	rdb := c.MasterOf("shop:a").Client(t)
	for _, marker := range rdb.Keys(t.Context(), "*"+script.EpochSuffix).Val() {
		rdb.Expire(t.Context(), marker, 2*script.MarkerLife+time.Hour)
	}
	wantGraceShown(t, url, "--prefix shop: a", true)
	wantGraceShown(t, url, "--prefix shop: "+elsewhere, false)
}

// top lists what ls does. With --replica-acks, the marker has a field whose value looks
// like a hold count.
func TestNoCommandMistakesTheEpochMarkerForALock(t *testing.T) {
	t.Parallel()
	s := startWithReplicas(t, 1)
	for i, flags := range []string{"", "--replica-acks 1"} {
		runLine(t, s.Addr(), "run a "+flags+" -- true")
		for _, c := range []struct {
			line   string
			status int
			text   string
		}{
			{"ls --json", cli.ExitOK, "[]\n"},
			{"deadlocks", cli.ExitOK, "no deadlocks found"},
			{"show " + epochMarker, cli.ExitFailure, "not a lock"},
			{"unlock --yes " + epochMarker, cli.ExitFailure, "not a lock"},
		} {
			status, out, stderr := runLine(t, s.Addr(), c.line)
			want(t, c.line, status, c.status, out+stderr, c.text)
		}
		if n, err := s.Do(t.Context(), "HLEN", epochMarker).Int(); n != i+1 {
			t.Errorf("the marker: got %d fields and error %v, want %d", n, err, i+1)
		}
	}
}
