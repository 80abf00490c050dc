package tests

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// wantFindings fails the test unless err has findings of exactly these kinds, and contains
// words.
func (z *hazard) wantFindings(action string, err error, kinds []holdfast.FindingKind, words ...string) {
	z.Helper()
	var findings holdfast.Findings
	var got []holdfast.FindingKind
	errors.As(err, &findings)
	for _, f := range findings {
		got = append(got, f.Kind)
	}
	if !slices.Equal(slices.Compact(got), kinds) {
		z.Errorf("%s: got the kinds %v, want %v: %v", action, got, kinds, err)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			z.Errorf("%s: got %q, want it to contain %q", action, err, word)
		}
	}
}

// A server cannot know whether a replica is away or has never existed, so the kind is the
// same, and lets a service start.
func TestCheckExplainsThatReplicasAreMissing(t *testing.T) {
	t.Parallel()
	const consequence = "no lock can be granted"
	unavailable := []holdfast.FindingKind{holdfast.FindingUnavailable}
	t.Run("no replica", func(t *testing.T) {
		t.Parallel()
		z := &hazard{T: t, server: startPrimary(t)}
		c := z.connectTo(z.server, withAck, withDelay)
		z.wantFindings("Check", c.Check(z.ctx()), unavailable, consequence, "0 connected replicas", "lower WithReplicaAcks")
		z.follow(startPrimary(t), z.server)
		redistest.Eventually(t, patience, "Check succeeds", func() bool { return c.Check(z.ctx()) == nil })
	})
	t.Run("a stalled replica", func(t *testing.T) {
		t.Parallel()
		z := newReplicated(t)
		z.stall(z.replica)
		err := z.connectTo(z.server, withAck).Check(z.ctx())
		z.wantFindings("Check", err, unavailable, consequence, "0 of 1 replicas acknowledged")
		if err != nil && strings.Contains(err.Error(), "lower") {
			t.Errorf("got %q, want no advice to change the option", err)
		}
	})
	t.Run("a missing permission too", func(t *testing.T) {
		t.Parallel()
		z := &hazard{T: t, server: startPrimary(t)}
		z.redis("ACL", "SETUSER", "default", "-publish")
		z.wantFindings("Check", z.connectTo(z.server, withAck).Check(z.ctx()),
			[]holdfast.FindingKind{holdfast.FindingRights, holdfast.FindingUnavailable}, consequence, "publish")
	})
	redistest.RunVirtual(t, "min-replicas-to-write", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "scripts ignore the setting there")
		z := &hazard{T: t, server: redistest.Start(t, "--min-replicas-to-write", "1")}
		z.wantFindings("Check", z.direct().Check(z.ctx()), unavailable, consequence, "min-replicas-to-write")
		z.wantFindings("Check with a delay", z.direct(withDelay).Check(z.ctx()), unavailable, consequence, "min-replicas-to-write")
	})
}

func TestCheckWarnsOfEachMissingPermissionOfTheAdvisoryQueue(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"time", "zadd", "zrem", "zrange", "zrangebyscore", "zscore", "zcard"} {
		redistest.RunVirtual(t, command, func(t *testing.T) {
			z := &hazard{T: t, server: redistest.Start(t)}
			z.redis("ACL", "SETUSER", "default", "-"+command)
			_, log, err := z.checked(z.dial(z.server.Addr()))
			if err != nil || !strings.Contains(log, "kind=rights") || !strings.Contains(log, strings.ToUpper(command)) {
				t.Errorf("got %v and the log %q, want a warning that names the command", err, log)
			}
		})
	}
}

// panicOn returns a hook that panics on the commands that contain word.
func panicOn(word string) commandHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		if strings.Contains(cmd.String(), word) {
			panic("a bug in the hook")
		}
		return nil
	}
}

func TestCheckReportsAPanicInAHook(t *testing.T) {
	t.Parallel()
	refused := []holdfast.FindingKind{holdfast.FindingRefused}
	for name, word := range map[string]string{
		"the server's settings": "info:",
		"the witness":           markerKey,
		"a lock's scripts":      "evalsha",
		"deadlock detection":    "holdfast_client:",
		"the cleanup":           redis.NewScript(`return redis.call('DEL', unpack(KEYS))`).Hash(),
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &hazard{T: t, server: redistest.Start(t)}
			rdb := z.dial(z.server.Addr())
			rdb.AddHook(panicOn(word))
			c := z.newClient(rdb, withDelay, holdfast.WithDeadlockDetection())
			c.Semaphore("gpus")
			z.wantFindings("Check", c.Check(z.ctx()), refused, "a bug in the hook")
		})
	}
	for _, word := range []string{"info:", "info replication"} {
		t.Run(word+" on a cluster node", func(t *testing.T) {
			t.Parallel()
			z, node := &hazard{T: t}, redistest.StartClusterNode(t)
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node.Addr()}})
			t.Cleanup(func() { _ = rdb.Close() })
			rdb.OnNewNode(func(node *redis.Client) { node.AddHook(panicOn(word)) })
			z.wantFindings("Check", z.newClient(rdb, withAck).Check(z.ctx()), refused, "a bug in the hook", node.Addr())
		})
	}
}
