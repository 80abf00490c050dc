package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

var shopPrefix = holdfast.WithNameMapper(func(name string) string { return "shop:" + name })

func TestAMissingPrefixDoesNotMakeAHeldLockFree(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"single", "cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, rdb := deployments[name](t)
			client := newClient(t, rdb, "billing-7", shopPrefix)
			lock(t, client.RLock("stock"))
			if _, err := client.Semaphore("gpus", holdfast.WithInitialPermits(1)).Acquire(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			for _, line := range []string{
				"show stock", "show other stock --json", "unlock stock --yes", "wait stock", "wait stock --prefix=", "show gpus",
			} {
				status, out, stderr := runLine(t, url, line)
				want(t, line, status, cli.ExitUsage, stderr, `--prefix "shop:"`, "--no-prefix")
				if out != "" {
					t.Errorf("%s: got the output %q, want none", line, out)
				}
			}
			for _, line := range []string{"wait shop:stock --prefix shop:", "show shop:stock --prefix shop:"} {
				status, _, stderr := runLine(t, url, line)
				want(t, line, status, cli.ExitUsage, stderr, "already begins with the prefix")
			}
			for _, line := range []string{"run stock --no-prefix -- true", "wait stock --no-prefix", "wait other", "wait stock --prefix blog:"} {
				if status, _, stderr := runLine(t, url, line); status != cli.ExitOK || stderr != "" {
					t.Errorf("%s: got status %d and %q, want success and no message", line, status, stderr)
				}
			}
		})
	}
}

// Applications that share a server may use the same names. A job must not depend on what
// the others hold, and a user who may only lock must not fill ACL LOG.
func TestRunIgnoresTheLocksOfOtherPrefixes(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7", shopPrefix).RLock("stock"))
	s.Do(t.Context(), "ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-scan", "-pubsub")
	for _, url := range []string{s.Addr(), "me:pw@" + s.Addr()} {
		for _, line := range []string{"run stock -n -- true", "run shop:stock --prefix shop: -n -- true"} {
			if status, _, stderr := runLine(t, url, line); status != cli.ExitOK || stderr != "" {
				t.Errorf("%s: got status %d and %q, want success and no message", line, status, stderr)
			}
		}
	}
	if log, err := s.Do(t.Context(), "ACL", "LOG").Slice(); err != nil || len(log) > 0 {
		t.Errorf("ACL LOG: got %v, %v, want no entries", log, err)
	}
}

// A rate limiter never goes away, so it would refuse its name forever.
func TestOnlyCallingAHeldLockFreeIsRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7", shopPrefix).RLock("stock"))
	seedLimiter(t, s.Client(t), "shop:import")
	for line, wanted := range map[string]int{
		"deadlocks stock": cli.ExitOK, "resize stock --permits 2": cli.ExitFailure,
		"wait import": cli.ExitOK, "show import": cli.ExitFree, "unlock import --yes": cli.ExitFree,
	} {
		status, _, stderr := runLine(t, s.Addr(), line)
		want(t, line, status, wanted, stderr)
	}
}

// No client uses "nightly:" as a prefix, so the two names are different locks. Redisson
// leaves no trace of its prefix, so the commands that only read mention the other lock.
func TestANameThatEndsAnotherIsNotRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("nightly:backup"))
	if status, _, stderr := runLine(t, s.Addr(), "run backup -- true"); status != cli.ExitOK || stderr != "" {
		t.Errorf("run: got status %d and %q, want success and no message", status, stderr)
	}
	status, _, stderr := runLine(t, s.Addr(), "show backup")
	want(t, "show", status, cli.ExitFree, stderr, `"nightly:backup" is held`, "--prefix")
}

func TestTheEnvironmentSetsThePrefix(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "shop:stock")
	for line, status := range map[string]int{
		"show stock": cli.ExitOK, "run stock -n -- true": cli.ExitBusy, "wait stock --wait 0 --prefix=": cli.ExitBusy,
		"show stock --prefix blog:": cli.ExitFree, "show stock --no-prefix": cli.ExitFree,
		"show stock --no-prefix --prefix shop:": cli.ExitUsage,
	} {
		p := startWithEnv(t, []string{"REDIS_URL=" + s.Addr(), "HOLDFAST_PREFIX=shop:"}, strings.Fields(line)...)
		want(t, line, p.Status(redistest.HangTimeout), status, p.Stderr.String())
	}
}

// The search scans only a part of a large server, and finds the prefix by the channel on
// which a holder listens.
func TestTheSearchForAPrefixIsBounded(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, ctx := s.Client(t), t.Context()
	if err := rdb.Eval(ctx, `for i = 1, 50000 do redis.call('SET', 'page:' .. i, '') end return 1`, nil).Err(); err != nil {
		t.Fatal(err)
	}
	status, _, stderr := runLine(t, s.Addr(), "show stock")
	want(t, "show", status, cli.ExitFree, stderr, "--prefix")
	var scans int
	_, stats, _ := strings.Cut(rdb.Info(ctx, "commandstats").Val(), "cmdstat_scan:")
	if _, err := fmt.Sscanf(stats, "calls=%d", &scans); err != nil || scans > 10 {
		t.Errorf("got %d scans, %v, want at most 10", scans, err)
	}
	seedLock(t, s, "shop:stock")
	sub := rdb.Subscribe(ctx, keys.Channel("shop:holdfast_freed"))
	defer sub.Close()
	if _, err := sub.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	status, _, stderr = runLine(t, s.Addr(), "wait stock")
	want(t, "wait", status, cli.ExitUsage, stderr, `--prefix "shop:"`)
}

func TestAUserWhoCannotSearchForAPrefixStillWorks(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "me", "on", ">pw", "~stock*", "~*{stock}*", "~holdfast_*", "&*", "+@all", "-scan", "-pubsub")
	lock(t, newClient(t, s.Client(t), "billing-7", shopPrefix).RLock("other"))
	for _, line := range []string{"run stock -- true", "wait stock"} {
		if status, _, stderr := runLine(t, "me:pw@"+s.Addr(), line); status != cli.ExitOK || stderr != "" {
			t.Errorf("%s: got status %d and %q, want success and no message", line, status, stderr)
		}
	}
}

// Without --prefix, ls prints whole keys. Only the notification makes the holder report a
// forced release; its next renewal would find a missing key.
func TestANameAsLsPrintsItReachesTheHolder(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"single", "cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, rdb := deployments[name](t)
			hold := lock(t, newClient(t, rdb, "billing-7", shopPrefix, earlyClientInfo, holdfast.WithClientInfo("billing, eu-1")).RLock("lock:b"))
			redistest.Eventually(t, redistest.HangTimeout, "the holder has published its info and listens", func() bool {
				return rdb.Exists(t.Context(), "shop:holdfast_client:billing-7").Val() == 1 && isSubscribed(t, rdb, keys.Channel("shop:holdfast_freed"))
			})
			for _, line := range []string{"ls", "show shop:lock:b"} {
				status, out, _ := runLine(t, url, line)
				want(t, line, status, cli.ExitOK, out, "shop:lock:b", "billing, eu-1")
			}
			status, _, stderr := runLine(t, url, "unlock shop:lock:b --yes")
			want(t, "unlock", status, cli.ExitOK, stderr)
			select {
			case <-hold.Done():
			case <-time.After(redistest.HangTimeout):
			}
			if err := hold.Unlock(t.Context()); !strings.Contains(fmt.Sprint(err), "force") {
				t.Errorf("got %v, want a loss by a forced release", err)
			}
		})
	}
}

func isSubscribed(t *testing.T, rdb redis.UniversalClient, channel string) bool {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		node, err := cluster.MasterForKey(t.Context(), channel)
		if err != nil {
			t.Fatal(err)
		}
		rdb = node
	}
	return rdb.PubSubNumSub(t.Context(), channel).Val()[channel]+rdb.PubSubShardNumSub(t.Context(), channel).Val()[channel] > 0
}
