package configuration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantFindings fails the test unless err has findings of exactly these kinds, and contains
// words.
func wantFindings(z *fixture.Env, action string, err error, kinds []holdfast.FindingKind, words ...string) {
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

// Replicas are absent or stalled, so WithReplicaAcks or min-replicas-to-write cannot be
// met. Check reports that no lock can be granted, as FindingUnavailable, and succeeds
// once a replica connects. It advises lowering the option if no replica is connected, but
// not for a stalled one. A missing permission is reported in addition.
func TestCheckExplainsThatReplicasAreMissing(t *testing.T) {
	t.Parallel()
	const consequence = "no lock can be granted"
	unavailable := []holdfast.FindingKind{holdfast.FindingUnavailable}
	t.Run("no replica", func(t *testing.T) {
		t.Parallel()
		z := &fixture.Env{T: t, Server: fixture.StartPrimary(t)}
		c := z.ConnectTo(z.Server, fixture.WithAck, fixture.WithDelay)
		wantFindings(z, "Check", c.Check(z.Ctx()), unavailable, consequence, "0 connected replicas", "lower WithReplicaAcks")
		z.Replicate(fixture.StartPrimary(t), z.Server)
		redistest.Eventually(t, fixture.Timeout, "Check succeeds", func() bool { return c.Check(z.Ctx()) == nil })
	})
	t.Run("a stalled replica", func(t *testing.T) {
		t.Parallel()
		z := fixture.NewReplicated(t)
		z.StallReplica(z.Replica)
		err := z.ConnectTo(z.Server, fixture.WithAck).Check(z.Ctx())
		wantFindings(z.Env, "Check", err, unavailable, consequence, "0 of 1 replicas acknowledged")
		if err != nil && strings.Contains(err.Error(), "lower") {
			t.Errorf("got %q, want no advice to change the option", err)
		}
	})
	t.Run("a missing permission too", func(t *testing.T) {
		t.Parallel()
		z := &fixture.Env{T: t, Server: fixture.StartPrimary(t)}
		z.Exec("ACL", "SETUSER", "default", "-publish")
		wantFindings(z, "Check", z.ConnectTo(z.Server, fixture.WithAck).Check(z.Ctx()),
			[]holdfast.FindingKind{holdfast.FindingRights, holdfast.FindingUnavailable}, consequence, "publish")
	})
	redistest.RunVirtual(t, "min-replicas-to-write", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "scripts ignore the setting there")
		z := &fixture.Env{T: t, Server: redistest.Start(t, "--min-replicas-to-write", "1")}
		wantFindings(z, "Check", z.DirectClient().Check(z.Ctx()), unavailable, consequence, "min-replicas-to-write")
		wantFindings(z, "Check with a delay", z.DirectClient(fixture.WithDelay).Check(z.Ctx()), unavailable, consequence, "min-replicas-to-write")
	})
}

// The ACL denies one of the commands of the queue that orders waiters. Check succeeds,
// and logs a warning that names the command.
func TestCheckWarnsOfEachMissingPermissionOfTheAdvisoryQueue(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"time", "zadd", "zrem", "zrange", "zrangebyscore", "zscore", "zcard"} {
		redistest.RunVirtual(t, command, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			z.Exec("ACL", "SETUSER", "default", "-"+command)
			_, log, err := runCheck(z, z.Dial(z.Server.Addr()))
			if err != nil || !strings.Contains(log, "kind=rights") || !strings.Contains(log, strings.ToUpper(command)) {
				t.Errorf("got %v and the log %q, want a warning that names the command", err, log)
			}
		})
	}
}

// panicOn returns a hook that panics on the commands that contain word.
func panicOn(word string) redis.Hook {
	return fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
		if strings.Contains(cmd.String(), word) {
			panic("a bug in the hook")
		}
		return nil
	})
}

// A go-redis hook panics in each step of Check. The panic becomes a FindingRefused with
// the panic's message, and on a cluster with the node's address.
func TestCheckReportsAPanicInAHook(t *testing.T) {
	t.Parallel()
	refused := []holdfast.FindingKind{holdfast.FindingRefused}
	for name, word := range map[string]string{
		"the server's settings": "info:",
		"the recovery marker":   fixture.MarkerKey,
		"a lock's scripts":      "evalsha",
		"deadlock detection":    "holdfast_client:",
		"the cleanup":           redis.NewScript(`return redis.call('DEL', unpack(KEYS))`).Hash(),
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(panicOn(word))
			c := z.NewClient(rdb, fixture.WithDelay, holdfast.WithDeadlockDetection())
			c.Semaphore("gpus")
			wantFindings(z, "Check", c.Check(z.Ctx()), refused, "a bug in the hook")
		})
	}
	for _, word := range []string{"info:", "info replication"} {
		t.Run(word+" on a cluster node", func(t *testing.T) {
			t.Parallel()
			z, node := &fixture.Env{T: t}, redistest.StartClusterNode(t)
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node.Addr()}})
			t.Cleanup(func() { _ = rdb.Close() })
			rdb.OnNewNode(func(node *redis.Client) { node.AddHook(panicOn(word)) })
			wantFindings(z, "Check", z.NewClient(rdb, fixture.WithAck).Check(z.Ctx()), refused, "a bug in the hook", node.Addr())
		})
	}
}

func TestCheckIgnoresASlotRangeWithoutNodes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			err := send()
			if slots, ok := cmds[0].(*redis.ClusterSlotsCmd); ok {
				slots.SetVal(slices.Insert(slots.Val(), 0, redis.ClusterSlot{}))
			}
			return err
		}))
		if err := z.NewClient(rdb).Check(z.Ctx()); err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}
