package multilock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// closingLease is a watchdog lease that the tests can see expire.
const closingLease = time.Second

// The client of one member is closed. The hold and a waiting Lock both end with
// ErrClosed. The keys stay until Unlock, which succeeds and removes them.
func TestClosingOneClientEndsAMultiLocksHoldsAndWaits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		l := f.both()
		h := groups.MustLock(t, l)
		got := make(chan error, 1)
		go func() {
			_, err := f.both().Lock(groups.TestContext(t))
			got <- err
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool {
			channels, err := f.first.Do(groups.TestContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) > 0
		})
		if err := f.b.Close(); err != nil {
			t.Error(err)
		}
		if err := <-got; !errors.Is(err, holdfast.ErrClosed) {
			t.Errorf("Lock: got %v, want ErrClosed", err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if a, b := groups.CountKeys(t, f.first, "a"), groups.CountKeys(t, f.second, "b"); a != 1 || b != 1 {
			t.Errorf("after Close: got keys %d and %d, want both", a, b)
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// The hold ends with an ErrClosed that names the closed client's member. The other
// client's member is not released, because the work may still be running. It expires with
// its lease.
func TestClosingOneClientStopsTheRenewalOfAllMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(closingLease))
		h := groups.MustLock(t, f.both())
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		groups.WantErrText(t, "Err", h.Err(), `"a"`)
		if n := groups.CountKeys(t, f.second, "b"); n != 1 {
			t.Errorf("got %d keys on the other server, want 1, because the work may be running", n)
		}
		redistest.Eventually(t, 3*closingLease, "the other client's member expires", func() bool { return groups.CountKeys(t, f.second, "b") == 0 })
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

func TestUnlockAfterCloseReleasesAllMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		h := groups.MustLock(t, f.both())
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// The multi hold ends with ErrClosed, but the member's own hold belongs to an open client
// and is still renewed. After the other member has expired, the multi hold's Unlock
// returns ErrLost and leaves the reentered member locked.
func TestAReenteredMemberSurvivesClosingAnotherClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(closingLease))
		outer := groups.MustLock(t, f.both())
		memberHold := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), f.b.RLock("b"))
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		groups.WantErr(t, "the group's hold", outer.Err(), holdfast.ErrClosed)
		select {
		case <-memberHold.Done():
			t.Fatalf("the member's own hold: %v", memberHold.Err())
		case <-time.After(2 * closingLease): // it must be renewed meanwhile
		}
		groups.WantErr(t, "Unlock after the closed client's member expired", outer.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		if n := groups.CountKeys(t, f.second, "b"); n != 1 {
			t.Errorf("got %d keys, want 1 for the member's own hold", n)
		}
		groups.MustUnlock(t, memberHold)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// A multi lock has acquired its members and is restarting their fixed leases. Close
// interrupts it, and Lock returns ErrClosed.
func TestCloseDoesNotWaitForAnUnansweredLeaseRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := faultproxy.New(t, redistest.StartClusterNode(t).Addr(), 1)
		c := groups.NewClient(t, proxy.Addr())
		// They are in three slots, so their leases are restarted once all are held.
		l := c.MultiLock(c.RLock("a"), c.RLock("b"), c.RLock("c"))
		if err := l.Do(groups.TestContext(t), func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		gate := make(chan struct{})
		defer close(gate)
		proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Runs("rlock.renew") {
				return faultproxy.Gate(gate)
			}
			return faultproxy.Pass
		})
		result := make(chan error, 1)
		go func() {
			_, err := l.Lock(groups.TestContext(t), holdfast.WithLease(time.Minute))
			result <- err
		}()
		redistest.Eventually(t, 10*time.Second, "the lease restart is sent", func() bool { return len(proxy.Log()) > 0 })
		start := time.Now()
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second { // the reply timeout is 3 s
			t.Errorf("Close: got a duration of %v, want at most 2s", took)
		}
		groups.WantErr(t, "Lock", <-result, holdfast.ErrClosed)
	})
}
