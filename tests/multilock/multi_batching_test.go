package multilock_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

func TestMembersOnOneServerAreAcquiredAndReleasedInOneCallEach(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		c := groups.NewClient(t, server.Addr())
		ctx := groups.TestContext(t)
		l := c.MultiLock(c.RLock("a"), c.RLock("b"), c.RLock("c"))
		// Load the scripts.
		if err := l.Do(ctx, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		for name, opts := range map[string][]holdfast.AcquireOption{"watchdog": nil, "lease": {holdfast.WithLease(time.Minute)}} {
			monitor := server.Monitor(t)
			h, err := l.Lock(ctx, opts...)
			if err != nil {
				t.Fatal(err)
			}
			if got := server.Do(ctx, "EXISTS", "a", "b", "c").Val(); got != int64(3) {
				t.Errorf("%s: got %v keys, want 3", name, got)
			}
			if err := h.Unlock(ctx); err != nil {
				t.Fatal(err)
			}
			if got := server.Do(ctx, "EXISTS", "a", "b", "c").Val(); got != int64(0) {
				t.Errorf("%s: got %v keys, want none", name, got)
			}
			if calls := groups.CountScriptCalls(monitor()); calls != 2 {
				t.Errorf("%s: got %d calls, want 2", name, calls)
			}
		}
	})
}

// ForceUnlock makes one call. With separate calls, another client could acquire a freed
// member together with one that was not held, and lose the latter to the same
// ForceUnlock. A member whose key has the wrong type fails alone, and the error names it.
// ForceUnlock of free members returns false.
func TestForceUnlockFreesTheMembersOnOneServerAtomically(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		c, operator := groups.NewClient(t, server.Addr()), groups.NewClient(t, server.Addr())
		ctx := groups.TestContext(t)
		if _, err := c.MultiLock(c.RLock("a"), c.FairLock("b")).Lock(ctx); err != nil {
			t.Fatal(err)
		}
		l := operator.MultiLock(operator.RLock("a"), operator.FairLock("b"), operator.RLock("c"), operator.RLock("d"))
		if err := server.Do(ctx, "SET", "d", "theirs").Err(); err != nil {
			t.Fatal(err)
		}
		monitor := server.Monitor(t)
		freed, err := l.ForceUnlock(ctx)
		if !freed || err == nil || strings.Count(err.Error(), "WRONGTYPE") != 1 || !strings.Contains(err.Error(), `member "d" on `+server.Addr()+`/0: WRONGTYPE`) {
			t.Errorf("got %v and %v, want true and a WRONGTYPE error for d only", freed, err)
		}
		if got := server.Do(ctx, "EXISTS", "a", "b", "c").Val(); got != int64(0) {
			t.Errorf("got %v keys, want none", got)
		}
		if calls := groups.CountScriptCalls(monitor()); calls != 1 {
			t.Errorf("got %d calls, want 1", calls)
		}
		if freed, err := c.MultiLock(c.RLock("a"), c.RLock("b")).ForceUnlock(ctx); freed || err != nil {
			t.Errorf("got %v, %v, want false", freed, err)
		}
	})
}

// A cluster behind a plain client looks like one server, so all members are sent in one
// script, which it rejects. Even a call that does not wait must then retry slot by slot.
// It succeeds, as does another multi lock that was created before the split.
func TestACrossSlotErrorSplitsTheBatchBySlot(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		for _, first := range []string{"TryLock", "Lock"} {
			node := redistest.StartClusterNode(t)
			c := groups.NewClient(t, node.Addr())
			l := c.MultiLock(c.RLock("a"), c.FairLock("b"), c.RLock("c"))
			earlier := c.MultiLock(c.RLock("c"), c.RLock("a"))
			if first == "Lock" {
				groups.MustUnlock(t, groups.MustLock(t, l))
			}
			for range 2 {
				h, err := l.TryLock(groups.TestContext(t), 0, 0)
				if err != nil {
					t.Fatalf("%s first: TryLock: %v", first, err)
				}
				groups.MustUnlock(t, h)
			}
			if err := earlier.Do(groups.TestContext(t), func(context.Context) error { return nil }); err != nil {
				t.Errorf("Do of a lock that was created before the split: %v", err)
			}
			groups.AwaitEmpty(t, node)
		}
	})
}

// A single attempt acquires a member on one server, and then has to split its batch for a
// cluster node. It must still succeed.
func TestSplittingABatchKeepsTheMembersAlreadyAcquired(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		for range 2 {
			single := redistest.Start(t)
			node := redistest.StartClusterNode(t)
			for node.Addr() < single.Addr() {
				single, node = redistest.Start(t), redistest.StartClusterNode(t)
			}
			a, b := groups.NewClient(t, single.Addr()), groups.NewClient(t, node.Addr())
			h, err := a.MultiLock(a.RLock("x"), b.RLock("a"), b.RLock("c")).TryLock(groups.TestContext(t), 0, 0)
			if err != nil {
				t.Fatalf("TryLock: %v", err)
			}
			groups.MustUnlock(t, h)
			groups.AwaitEmpty(t, single, node)
		}
	})
}

// An all-or-nothing acquire is delayed until a later attempt has succeeded. It finds a
// member busy and undoes its other acquires, which must not release the hold's members.
func TestALateDuplicateOfABatchAcquireLeavesTheHoldIntact(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		c := groups.NewClient(t, proxy.Addr())
		held := groups.MustLock(t, groups.NewClient(t, server.Addr()).FairLock("a"))
		monitor := server.Monitor(t)

		got := make(chan holdfast.Hold, 1)
		go func() {
			h, err := c.MultiLock(c.FairLock("a"), c.RLock("b")).Lock(groups.TestContext(t))
			if err != nil {
				t.Errorf("Lock: %v", err)
			}
			got <- h
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter is queued and subscribed", func() bool {
			channels, _ := server.Do(groups.TestContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return len(channels) == 1 && server.Do(groups.TestContext(t), "LLEN", "redisson_lock_queue:{a}").Val() == int64(1)
		})
		gate := make(chan struct{})
		var gated atomic.Bool
		proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "EVALSHA" && slices.Contains(cmd.Args, "all") && gated.CompareAndSwap(false, true) {
				return faultproxy.GateRequest(gate)
			}
			return faultproxy.Pass
		})
		groups.MustUnlock(t, held)
		var h holdfast.Hold
		select {
		case h = <-got:
		case <-time.After(10 * time.Second):
			t.Fatal("not acquired within 10s")
		}
		if h == nil || !gated.Load() {
			t.Fatal("got no hold or no delayed acquire, want both")
		}
		before := countBatchAcquires(monitor())
		close(gate)
		redistest.Eventually(t, 5*time.Second, "the delayed acquire is executed", func() bool { return countBatchAcquires(monitor()) > before })
		groups.WantErr(t, "the hold", h.Err(), nil)
		if n := groups.CountKeys(t, server, "a", "b"); n != 2 {
			t.Errorf("got %d members in Redis, want 2", n)
		}
		if count := server.Do(groups.TestContext(t), "HGET", "a", h.Owner()).Val(); count != "1" {
			t.Errorf("hold count of the fair member's owner: got %v, want 1", count)
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, server)
	})
}

// countBatchAcquires counts the all-or-nothing acquires in the output of MONITOR.
func countBatchAcquires(lines []string) (n int) {
	for _, line := range lines {
		if strings.HasPrefix(strings.ToLower(line), `"evalsha"`) && strings.Contains(line, `"all"`) {
			n++
		}
	}
	return n
}
