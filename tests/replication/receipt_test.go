package replication

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// These tests have real replicas, and a grace period of an hour.

// A handover is a master, its replica, and an address that can move between them.
type handover struct {
	*fixture.Env
	old, next *redistest.Server
	name      *movableDialer
}

func newHandover(t *testing.T) *handover {
	h := &handover{Env: &fixture.Env{T: t}, old: fixture.StartPrimary(t), next: fixture.StartPrimary(t)}
	h.Replicate(h.next, h.old)
	h.name = newMovableDialer(h.old.Client(t), h.old.Addr())
	return h
}

func (h *handover) newProcess() *holdfast.Client {
	return useServer(h.Env, h.NewClient(h.old.Client(h, func(o *redis.Options) { o.Dialer = h.name.dial }), endlessGrace))
}

// awaitDemotion waits until the old master follows the new one.
func (h *handover) awaitDemotion() {
	h.Helper()
	redistest.AwaitServer(h.T, "the old master follows the new one", func() bool {
		return strings.Contains(h.old.Do(h.Ctx(), "INFO", "replication").String(), "master_link_status:up")
	})
}

// wantPause fails the test unless c is still in a grace period after it has presented any receipt.
func (h *handover) wantPause(c *holdfast.Client) {
	h.Helper()
	for refusals := 0; refusals < 3; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(h.Ctx(), 200*time.Millisecond)
		_, err := c.RLock("free").Lock(ctx)
		if cancel(); err == nil {
			h.Fatal("got a lock, want a grace period")
		} else if strings.Contains(err.Error(), "grace period") {
			refusals++
		}
	}
}

func TestALosslessFailoverEndsTheGracePeriodEarly(t *testing.T) {
	t.Parallel()
	t.Run("FAILOVER", func(t *testing.T) {
		t.Parallel()
		h := newHandover(t)
		holder, client := h.newProcess(), h.newProcess()
		held := h.MustLock(holder.RLock("orders"))
		h.ExecOn(h.old, "FAILOVER")
		h.awaitDemotion()
		h.name.moveTo(h.next.Addr())
		h.MustUnlock(h.MustLock(client.RLock("free")))
		h.MustUnlock(held)
	})
	t.Run("CLUSTER FAILOVER", func(t *testing.T) {
		t.Parallel()
		z := fixture.NewCluster(t, 3, 1)
		master, client := z.Nodes.MasterOf("{a}"), z.Connect(endlessGrace)
		held := z.MustLock(client.RLock("{a}:orders"))
		z.AwaitReplica(master)
		z.ExecOn(z.Nodes.ReplicasOf(master)[0], "CLUSTER", "FAILOVER")
		redistest.AwaitServer(t, "the old master follows the new one", func() bool {
			return strings.Contains(master.Do(z.Ctx(), "INFO", "replication").String(), "master_link_status:up")
		})
		z.MustUnlock(z.MustLock(client.RLock("{a}:free")))
		z.MustUnlock(held)
	})
}

// The policy would pause for an hour after the old master's refusal.
func TestACallRetriesSoonAfterAPlannedFailover(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		moves := time.Now().Add(200 * time.Millisecond)
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if cmd.Name() == "evalsha" && time.Now().Before(moves) {
				return fixture.ErrorReply("READONLY You can't write against a read only replica. receipt abc")
			}
			return nil
		}))
		client := z.NewClient(rdb, holdfast.WithRetry(func() backoff.BackOff { return backoff.NewConstantBackOff(time.Hour) }))
		z.MustUnlock(z.MustLock(client.RLock("orders"), holdfast.WithWait(300*time.Millisecond)))
	})
}

func TestAReceiptEndsOnlyThePeriodThatAwaitsIt(t *testing.T) {
	t.Parallel()
	for name, failOver := range map[string]func(h *handover){
		"the old master had later writes": func(h *handover) {
			h.ExecOn(h.next, "REPLICAOF", "NO", "ONE")
			h.MustLock(h.newProcess().RLock("orders"))
			host, port, _ := net.SplitHostPort(h.next.Addr())
			h.ExecOn(h.old, "REPLICAOF", host, port)
		},
		"the receipt is a sibling's": func(h *handover) {
			sibling := fixture.StartPrimary(h.T)
			h.Replicate(sibling, h.old)
			h.AwaitReplica(h.old)
			h.ExecOn(h.next, "REPLICAOF", "NO", "ONE")
			h.Replicate(sibling, h.next)
			h.name.moveTo(sibling.Addr())
			h.ExecOn(h.old, "CLIENT", "KILL", "TYPE", "normal")
			h.old = sibling
		},
		"only a new process has seen a flush": func(h *handover) {
			h.ExecOn(h.old, "FLUSHALL")
			h.newProcess()
			h.ExecOn(h.old, "FAILOVER")
		},
		"a loss came just before": func(h *handover) {
			client := h.newProcess()
			h.newProcess()
			h.MustLock(client.RLock("orders"))
			h.ExecOn(h.old, "FLUSHALL")
			h.wantPause(client)
			h.ExecOn(h.old, "FAILOVER")
		},
	} {
		redistest.RunRow(t, name, func(t *testing.T) {
			h := newHandover(t)
			client := h.newProcess()
			h.AwaitReplica(h.old)
			failOver(h)
			h.awaitDemotion()
			redistest.Eventually(t, fixture.Timeout, "the client meets a replica", func() bool {
				ctx, cancel := context.WithTimeout(h.Ctx(), 200*time.Millisecond)
				defer cancel()
				_, err := client.RLock("free").Lock(ctx, fixture.SingleAttempt, holdfast.WithLease(time.Millisecond))
				return err != nil && strings.Contains(err.Error(), "READONLY")
			})
			h.name.moveTo(h.next.Addr())
			h.wantPause(client)
		})
	}
}
