package quorum_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// One of three servers is unresponsive. IsLocked, HoldCount, RemainingTTL and ForceUnlock
// return the majority's result. The ten calls may wait briefly for that server, but not
// for the reply timeout each.
func TestQueriesDoNotWaitForAnUnresponsiveMinority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		f.blackHole(true, 2)
		start := time.Now()
		for range 3 {
			if locked, err := f.lock.IsLocked(groups.TestContext(t)); !locked || err != nil {
				t.Errorf("IsLocked: got %v %v, want true", locked, err)
			}
			if n, err := f.lock.HoldCount(h.Context(groups.TestContext(t))); n != 1 || err != nil {
				t.Errorf("HoldCount: got %d %v, want 1", n, err)
			}
			if ttl, err := f.lock.RemainingTTL(groups.TestContext(t)); ttl <= 0 || err != nil {
				t.Errorf("RemainingTTL: got %v %v, want a positive TTL", ttl, err)
			}
		}
		if freed, err := f.lock.ForceUnlock(groups.TestContext(t)); !freed || err != nil {
			t.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		if took := time.Since(start); took > 6*time.Second { // the reply timeout is 3 s per call
			t.Errorf("got a duration of %v for ten calls, want at most 6s", took)
		}
		f.blackHole(false, 2)
		_ = h.Unlock(groups.TestContext(t)) // may return ErrLost because of ForceUnlock
		groups.AwaitEmpty(t, f.servers...)
	})
}

// One server has lost the key and another replies late. Only the late reply decides what
// the majority has. RemainingTTL and IsLocked wait for it, and report a held lock.
func TestQueriesWaitForAMajorityThatAgrees(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		f.servers[0].Do(groups.TestContext(t), "DEL", "orders")
		delayed := groups.NewClientWithTimeout(t, f.proxies[1].Addr(), 10*time.Second)
		l := f.clients[0].RedLock(f.clients[0].RLock("orders"), delayed.RLock("orders"), f.clients[2].RLock("orders"))
		f.injectFault(1, "rlock.inspect", faultproxy.DelayReply(800*time.Millisecond))
		if ttl, err := l.RemainingTTL(groups.TestContext(t)); ttl <= 0 || err != nil {
			t.Errorf("RemainingTTL: got %v %v, want the majority's TTL", ttl, err)
		}
		if locked, err := l.IsLocked(groups.TestContext(t)); !locked || err != nil {
			t.Errorf("IsLocked: got %v %v, want true", locked, err)
		}
		f.proxies[1].Decide(nil)
		groups.MustUnlock(t, h)
	})
}

// A hold's context already carries the owner of a member whose reply is outstanding. The race
// detector reports if that reply writes what Token reads. The test runs in real time, because
// a virtual clock would order the two.
func TestTokenMayBeReadWhileAMemberRepliesLate(t *testing.T) {
	t.Parallel()
	f := newQuorumFixture(t, 3)
	f.servers[2].Pause()
	h := groups.MustLock(t, f.lock)
	ctx, fenced := h.Context(t.Context()), f.clients[2].FencedLock("orders")
	found := make(chan bool, 1)
	go func() {
		_, ok := fenced.Token(ctx)
		found <- ok
	}()
	f.servers[2].Resume()
	redistest.Eventually(t, time.Second, "all members are held", func() bool { return f.holdsAllMembers(h, 1) })
	if <-found {
		t.Error("got a token from a quorum hold, want none")
	}
	groups.MustUnlock(t, h)
}
