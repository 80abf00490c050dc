package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// shownDelay returns the field recovery_delay that show prints for one lock, or nil.
func shownDelay(t *testing.T, url, args string) map[string]*int64 {
	t.Helper()
	_, out, stderr := runLine(t, url, "show --json "+args)
	var statuses []struct {
		Delay map[string]*int64 `json:"recovery_delay"`
	}
	if err := json.Unmarshal([]byte(out), &statuses); err != nil || len(statuses) != 1 {
		t.Fatalf("show %s: got %v from %s%s, want one lock", args, err, out, stderr)
	}
	return statuses[0].Delay
}

func wantDelayLeft(t *testing.T, url, args string, delay time.Duration) {
	t.Helper()
	got := shownDelay(t, url, args)
	if left := got["left_ms"]; left == nil || *left > delay.Milliseconds() || *left < delay.Milliseconds()/2 {
		text, _ := json.Marshal(got)
		t.Errorf("show %s: got the delay %s, want almost %v left", args, text, delay)
	}
}

func wantNoDelay(t *testing.T, url, args string) {
	t.Helper()
	if got := shownDelay(t, url, args); got != nil {
		t.Errorf("show %s: got the delay %v, want none", args, got)
	}
}

// show prints the time that is left of the longest delay of any client, as text and JSON.
// It shows no delay before one has started, for a held lock, or for another prefix.
func TestShowExplainsAFreeLockDuringTheRecoveryDelay(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	wantNoDelay(t, s.Addr(), "--prefix shop: a")
	runLine(t, s.Addr(), "run --prefix shop: a -n --recovery-delay 1h -- true")
	status, out, stderr := runLine(t, s.Addr(), "show --prefix shop: a")
	want(t, "show", status, cli.ExitFree, out+stderr, "a  free, but not granted during the server's recovery delay", "ends in 5")
	wantDelayLeft(t, s.Addr(), "--prefix shop: a", time.Hour)

	// The longest delay of any client counts.
	runLine(t, s.Addr(), "check --prefix shop: --recovery-delay 10h")
	runLine(t, s.Addr(), "check --prefix shop: --recovery-delay 1h")
	wantDelayLeft(t, s.Addr(), "--prefix shop: a", 10*time.Hour)

	seedLock(t, s, "shop:held")
	wantNoDelay(t, s.Addr(), "--prefix shop: held")
	wantNoDelay(t, s.Addr(), "--prefix other: a")
}

func TestShowExplainsFreePermitsDuringTheRecoveryDelay(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	gpus := newClient(t, s.Client(t), "billing-7").Semaphore("gpus")
	if _, err := gpus.TrySetPermits(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	if _, err := gpus.Acquire(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	runLine(t, s.Addr(), "check --recovery-delay 1h")
	status, out, stderr := runLine(t, s.Addr(), "show gpus")
	want(t, "show", status, cli.ExitOK, out+stderr, "gpus  semaphore, but not granted during")
}

func TestShowOmitsARecoveryDelayThatHasEnded(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	runLine(t, s.Addr(), "check --recovery-delay 100ms")
	redistest.Eventually(t, 20*time.Second, "show omits the delay", func() bool { return shownDelay(t, s.Addr(), "a") == nil })
}

// Without the replica that --replica-acks needs, show reports too few replicas, and
// left_ms is null. Once a replica is online, the next attempt starts the delay.
func TestShowExplainsARecoveryDelayThatCannotStart(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	const attempt = "run a -n --recovery-delay 1h --replica-acks 1 -- true"
	runLine(t, s.Addr(), attempt)
	status, out, stderr := runLine(t, s.Addr(), "show a")
	want(t, "show", status, cli.ExitFree, out+stderr, "free, but not granted", "too few replicas")
	if left, ok := shownDelay(t, s.Addr(), "a")["left_ms"]; !ok || left != nil {
		t.Errorf("got left_ms %v (present: %v), want null", left, ok)
	}

	redistest.Start(t, "--replicaof", "127.0.0.1", fmt.Sprint(s.Port))
	redistest.Eventually(t, 20*time.Second, "the replica is online", func() bool {
		return strings.Contains(s.Do(t.Context(), "INFO", "replication").String(), "state=online")
	})
	runLine(t, s.Addr(), attempt)
	wantDelayLeft(t, s.Addr(), "a", time.Hour)
}

// The delay has started on one node only, so a lock on the other node shows none.
func TestShowReadsTheRecoveryDelayOfTheLocksClusterNode(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	url, elsewhere := c.Nodes[0].Addr(), "b"
	for c.MasterOf(elsewhere) == c.MasterOf("a") {
		elsewhere += "b"
	}
	runLine(t, url, "run a -n --recovery-delay 1h -- true")
	wantDelayLeft(t, url, "a", time.Hour)
	wantNoDelay(t, url, elsewhere)
}

// For a user who may not read the recovery marker, show reports the lock as free, with no
// error and no mention of the delay.
func TestShowNeedsNoPermissionForTheMarker(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	runLine(t, s.Addr(), "check --recovery-delay 1h")
	s.Do(t.Context(), "ACL", "SETUSER", "oncall", "on", ">x", "~*orders*", "&*", "+@all")
	status, out, stderr := runLine(t, "redis://oncall:x@"+s.Addr(), "show orders")
	want(t, "show", status, cli.ExitFree, out+stderr, "orders  free\n")
}
