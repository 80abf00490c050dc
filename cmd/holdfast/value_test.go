package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// statusesOf runs a command with --json and decodes its output.
func statusesOf(t *testing.T, url string, args ...string) (statuses []lockstatus.Status) {
	t.Helper()
	_, out, stderr := runCLI(t, url, append(args, "--json")...)
	if err := json.Unmarshal([]byte(out), &statuses); err != nil {
		t.Fatalf("%q: got %v, want JSON:\n%s%s", args, err, out, stderr)
	}
	return statuses
}

func TestShowPrintsAnyValueSafelyAndItsJSONIsLossless(t *testing.T) {
	t.Parallel()
	url, rdb := deployments["single"](t)
	client := newClient(t, rdb, "billing-7")
	for i, c := range []struct{ value, text string }{
		{"10.0.0.7:8080", "10.0.0.7:8080"},
		{"=é\\xff", `=é\xff`},
		{"\x1b[2J\ta\n\x00\u202e ", `\x1b[2J\ta\n\x00\u202e\x20`},
		{strings.Repeat("\xff", 4096), strings.Repeat(`\xff`, 4096)},
	} {
		name := fmt.Sprint("leader:", i)
		lock(t, client.RLock(name, holdfast.WithValue(c.value)))
		status, out, stderr := runCLI(t, url, "show", name)
		want(t, "show", status, cli.ExitOK, out+stderr, "\n  value    "+c.text+"\n")
		s := statusesOf(t, url, "show", name)[0]
		got := s.Holders[0].Value
		if exact := s.Holders[0].ValueBase64; exact != nil {
			got = string(exact)
		}
		if got != c.value || s.Value != nil {
			t.Errorf("JSON: got the value %q and the count %v, want %q and no count", got, s.Value, c.value)
		}
	}
}

func TestShowOmitsValuesThatAreStaleOversizedOrUnreadable(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, ctx := s.Client(t), t.Context()
	names := []string{"stale", "oversized", "string", "denied"}
	for _, name := range names {
		seedLock(t, s, name)
	}
	rdb.HSet(ctx, keys.Value("stale"), "billing-7:2", "=a")
	rdb.HSet(ctx, keys.Value("oversized"), "billing-7:1", "="+strings.Repeat("a", 4097))
	rdb.Set(ctx, keys.Value("string"), "=a", 0)
	rdb.HSet(ctx, keys.Value("denied"), "billing-7:1", "=a")
	if err := s.Do(ctx, "ACL", "SETUSER", "oncall", "on", ">secret", "+@all", "allchannels",
		"~s*", "~o*", "~denied", "~redisson_*", "~holdfast_*").Err(); err != nil {
		t.Fatal(err)
	}
	status, out, stderr := runCLI(t, "redis://oncall:secret@"+s.Addr(), append([]string{"show"}, names...)...)
	want(t, "show", status, cli.ExitOK, out+stderr, "denied  held")
	if strings.Contains(out, "value") {
		t.Errorf("got\n%s\nwant no value", out)
	}
}

// The hash with a value has an owner as its field, and the value "1" resembles a hold count.
func TestAValueKeyIsNoLockAndUnlockDeletesIt(t *testing.T) {
	t.Parallel()
	for _, deployment := range []string{"single", "cluster"} {
		url, rdb := deployments[deployment](t)
		client, value := newClient(t, rdb, "billing-7"), holdfast.WithValue("1")
		prices := client.ReadWriteLock("prices", value)
		writes := lock(t, prices.WriteLock())
		if _, err := prices.ReadLock().Lock(writes.Context(t.Context())); err != nil {
			t.Fatal(err)
		}
		lock(t, client.RLock("{orders}:42", value))
		lock(t, client.FairLock("jobs", value))
		lock(t, client.FencedLock("stock", value))
		listed := statusesOf(t, url, "ls")
		if len(listed) != 4 {
			t.Fatalf("%s: ls: got %+v, want 4 locks", deployment, listed)
		}
		for _, s := range listed {
			if got := s.Holders[0].Value; got != "" {
				t.Errorf("ls %s: got the value %q, want none", s.Name, got)
			}
			selector := "--whoever"
			for _, h := range statusesOf(t, url, "show", s.Name)[0].Holders {
				if h.Value != "" && deployment == "single" {
					selector = "--owner=" + h.Owner
				}
				if reads := s.Kind == "rw" && !h.Writes; (h.Value == "1") == reads {
					t.Errorf("show %s: got %+v, want a value only for the exclusive holder", s.Name, h)
				}
			}
			status, _, stderr := runCLI(t, url, "unlock", keys.Value(s.Name), "--yes", "--whoever")
			want(t, "unlock of a value key", status, cli.ExitFailure, stderr, "not a lock")
			status, _, stderr = runCLI(t, url, "unlock", s.Name, "--yes", selector)
			want(t, "unlock", status, cli.ExitOK, stderr)
			if n, err := rdb.Exists(t.Context(), keys.Value(s.Name)).Result(); n != 0 || err != nil {
				t.Errorf("unlock %s: got %d value keys, %v, want none", s.Name, n, err)
			}
		}
	}
}

func TestObserversAreNotWaiters(t *testing.T) {
	t.Parallel()
	for _, deployment := range []string{"single", "cluster"} {
		url, rdb := deployments[deployment](t)
		holder, follower := newClient(t, rdb, "billing-7"), newClient(t, rdb, "shop-1")
		locksOf := func(c *holdfast.Client) []holdfast.Lock {
			return []holdfast.Lock{c.RLock("plain"), c.FairLock("fair"), c.ReadWriteLock("rw").WriteLock(), c.RLock("free")}
		}
		for _, l := range locksOf(holder)[:3] {
			lock(t, l)
		}
		for _, l := range locksOf(follower) {
			startObserver(t, l)
			redistest.Eventually(t, 20*time.Second, "the observer subscribes", func() bool {
				channel := keys.ObserverChannel(l.Name())
				return rdb.PubSubNumSub(t.Context(), channel).Val()[channel]+shardSubscribers(t, rdb, channel) > 0
			})
		}
		waiters := func(args ...string) (counts string) {
			for _, s := range statusesOf(t, url, args...) {
				counts += s.Row()[slices.Index(lockstatus.Columns, "WAITERS")]
			}
			return counts
		}
		show := []string{"show", "plain", "fair", "rw", "free"}
		if got := waiters(show...) + " " + waiters("ls"); got != "0000 000" {
			t.Errorf("%s: got the waiter counts %s, want 0000 000", deployment, got)
		}
		// A waiter that uses classic pub/sub, alongside an observer that may use sharded.
		classic := rdb.Subscribe(t.Context(), keys.Channel("free"))
		t.Cleanup(func() { _ = classic.Close() })
		for _, l := range locksOf(follower)[:3] {
			startWaiter(t, l)
		}
		redistest.Eventually(t, 20*time.Second, "each lock has one waiter", func() bool {
			return waiters(show...) == "1111" && waiters("ls") == "111"
		})
	}
}

// startObserver observes a lock until the test ends.
func startObserver(t *testing.T, l holdfast.Lock) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		for range holdfast.Observe(ctx, l) {
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
}

// shardSubscribers counts the sharded subscribers of a channel on a cluster.
func shardSubscribers(t *testing.T, rdb redis.UniversalClient, channel string) int64 {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		if node, err := cluster.MasterForKey(t.Context(), channel); err == nil {
			return node.PubSubShardNumSub(t.Context(), channel).Val()[channel]
		}
	}
	return 0
}

func TestRunStoresItsValueWhileTheJobRuns(t *testing.T) {
	t.Parallel()
	url, rdb := deployments["single"](t)
	for _, args := range [][]string{{}, {"--kind", "fair"}, {"--kind", "fenced"}, {"other"}} {
		args = append(append([]string{"run", "leader"}, args...), "--value", "-redis", "--", os.Args[0], "show", "leader", "--redis", url)
		status, out, stderr := runCLI(t, url, args...)
		want(t, fmt.Sprint(args), status, cli.ExitOK, out+stderr, "value    -redis\n")
		if left, err := rdb.Keys(t.Context(), "*value").Result(); len(left) > 0 || err != nil {
			t.Errorf("%q: got the keys %q, %v, want none", args, left, err)
		}
	}
	inner := []string{"run", "leader", "--value", "outer", "--", os.Args[0], "run", "--redis", url}
	status, out, stderr := runCLI(t, url, append(inner, "leader", "--value", "inner", "--", "true")...)
	want(t, "nested run of the same lock", status, cli.ExitDeadlock, out+stderr)
	status, out, stderr = runCLI(t, url, append(inner, "other", "--", os.Args[0], "show", "other", "--redis", url)...)
	if status != cli.ExitOK || strings.Contains(out, "value") {
		t.Errorf("nested run: got status %d and\n%s%s\nwant 0 and no inherited value", status, out, stderr)
	}
}

func TestRunRejectsAnUnusableValueBeforeConnecting(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Kill()
	for message, args := range map[string][]string{
		"--kind semaphore does not support --value":    {"--value", "a", "--kind", "semaphore"},
		"--value must be at most 4096 bytes, got 4097": {"--value", strings.Repeat("a", 4097)},
		"--value must not be empty":                    {"--value", ""},
		"quote a value that contains spaces":           {"--value", "host", "3"},
	} {
		status, _, stderr := runCLI(t, "redis://"+s.Addr(), append(append([]string{"run", "leader"}, args...), "--", "true")...)
		want(t, message, status, cli.ExitUsage, stderr, message)
	}
}
