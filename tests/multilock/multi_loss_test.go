package multilock_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// One member's key is deleted, which a renewal detects. The context's cause, Err and
// Unlock all return ErrLost and name the member, and no key remains.
func TestALostMemberEndsTheHoldAndFreesTheOthers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(600*time.Millisecond))
		h := groups.MustLock(t, f.both())
		ctx := h.Context(groups.TestContext(t))
		f.second.Do(groups.TestContext(t), "DEL", "b")
		redistest.Await(t, 2*time.Second, "the hold ends", ctx.Done())
		for op, err := range map[string]error{"cause": context.Cause(ctx), "Err": h.Err(), "Unlock": h.Unlock(groups.TestContext(t))} {
			groups.WantErr(t, op, err, holdfast.ErrLost)
			groups.WantErrText(t, op, err, `member "b"`)
		}
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// A fixed lease is not renewed, so Unlock is the first to find that a key was deleted. It
// returns an ErrLost that names the member and its server, and releases the other member.
// Err then returns ErrLost too.
func TestUnlockDetectsALostMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		for _, lost := range []string{"a", "b"} {
			f := newPairFixture(t)
			h := groups.MustLock(t, f.both(), holdfast.WithLease(20*time.Second))
			for _, s := range []*redistest.Server{f.first, f.second} {
				s.Do(groups.TestContext(t), "DEL", lost)
			}
			groups.WantErr(t, "Err", h.Err(), nil)
			err := h.Unlock(groups.TestContext(t))
			groups.WantErr(t, "Unlock", err, holdfast.ErrLost)
			groups.WantErrText(t, "Unlock", err, `member "`+lost+`" on 127.0.0.1:`)
			groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
			groups.AwaitEmpty(t, f.first, f.second)
		}
	})
}

// One member is lost, so the other is released, and another client acquires it.
// Reentering either member or the multi lock must report the loss, not wait for that
// client.
func TestReentryIntoALostMultiHoldReturnsErrLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(time.Second))
		l := f.a.MultiLock(f.a.RLock("a"), f.b.RLock("b"))
		h := groups.MustLock(t, l)
		ctx := context.WithoutCancel(h.Context(groups.TestContext(t)))
		if _, err := f.otherB.RLock("b").ForceUnlock(groups.TestContext(t)); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, 5*time.Second, "the hold ends", h.Done())
		next := groups.MustLock(t, f.otherA.RLock("a"))
		for _, inner := range []holdfast.Lock{l, f.a.RLock("a"), f.b.RLock("b")} {
			_, err := inner.TryLock(ctx, 100*time.Millisecond, 0)
			groups.WantErr(t, "reentry of "+inner.Name(), err, holdfast.ErrLost)
		}
		groups.MustUnlock(t, next)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// A member's master dies, and the new master lacks its key. The hold ends with an error
// that names the member, and a waiter gets the member on the other server. This test runs
// in real time, so it asserts no durations. The error is ErrLost, and the lock can be
// acquired again afterwards.
func TestAFailoverThatLosesAMemberEndsTheMultiHold(t *testing.T) {
	t.Parallel()
	const lease = 6 * time.Second
	sentinel, server := redistest.StartSentinel(t, 1), redistest.Start(t)
	newSentinelClient := func() *holdfast.Client {
		c, err := holdfast.New(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	a, b, other := newSentinelClient(), groups.NewClient(t, server.Addr(), holdfast.WithWatchdogTimeout(lease)), groups.NewClient(t, server.Addr())
	l := a.MultiLock(b.RLock("b"), a.RLock("a"))
	h := groups.MustLock(t, l)
	ctx := h.Context(context.Background())
	waited := make(chan holdfast.Hold, 1)
	go func() {
		h, err := other.RLock("b").Lock(t.Context())
		if err != nil {
			t.Errorf("the waiter's Lock: %v", err)
		}
		waited <- h
	}()
	old := sentinel.Master()
	old.Kill()
	// As if it had not reached the replica.
	sentinel.WaitNewMaster(t, old).Do(groups.TestContext(t), "DEL", "a")
	redistest.Await(t, lease+lease/2, "the hold ends", ctx.Done())
	for op, err := range map[string]error{"cause": context.Cause(ctx), "Err": h.Err(), "Unlock": h.Unlock(groups.TestContext(t))} {
		groups.WantErr(t, op, err, holdfast.ErrLost)
		groups.WantErrText(t, op, err, `member "a": `) // a Sentinel client has no server address
	}
	if h := <-waited; h != nil {
		groups.MustUnlock(t, h)
	}
	groups.MustUnlock(t, groups.MustLock(t, l))
	groups.AwaitEmpty(t, server)
	sentinel.Master().AwaitCleanup(t, "a")
}
