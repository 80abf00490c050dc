package multilock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// The member on the second server is busy. Each TryLock returns ErrNotAcquired, and the
// member on the first server does not stay locked.
func TestABusyMemberRollsBackTheOther(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		busy := groups.MustLock(t, f.otherB.RLock("b"))
		for range 3 {
			_, err := f.both().TryLock(groups.TestContext(t), 0, 0)
			groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		}
		redistest.Eventually(t, time.Second, "the first member is rolled back", func() bool { return groups.CountKeys(t, f.first, "a") == 0 })
		groups.MustUnlock(t, busy)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// Each of three members on three servers is busy in turn. Neither of the others may stay
// locked, whether the call waits or not.
func TestRollbackReleasesEveryAcquiredMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		third := redistest.Start(t)
		c, other := groups.NewClient(t, third.Addr()), groups.NewClient(t, third.Addr())
		for _, where := range []struct {
			name string
			hold *holdfast.Client
			key  string
		}{{"first", f.otherA, "a"}, {"second", f.otherB, "b"}, {"third", other, "c"}} {
			busy := groups.MustLock(t, where.hold.RLock(where.key))
			l := f.a.MultiLock(f.a.RLock("a"), f.b.RLock("b"), c.RLock("c"))
			// Concurrently at first, then in order.
			_, err := l.TryLock(groups.TestContext(t), 100*time.Millisecond, 0)
			groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
			_, err = l.TryLock(groups.TestContext(t), 0, 0)
			groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
			groups.MustUnlock(t, busy)
			groups.AwaitEmpty(t, f.first, f.second, third)
		}
	})
}

// The members are acquired atomically, so nothing is left to roll back in the background.
func TestABusyMemberLeavesNoKeysOnASingleServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		c, other := groups.NewClient(t, server.Addr()), groups.NewClient(t, server.Addr())
		busy := groups.MustLock(t, other.FairLock("c"))
		_, err := c.MultiLock(c.RLock("a"), c.FairLock("b"), c.FairLock("c"), c.RLock("d")).TryLock(groups.TestContext(t), 0, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		if n := len(server.LockKeys(t, "*")); n != 1 {
			t.Errorf("got %v keys, want only the busy member's", n)
		}
		groups.MustUnlock(t, busy)
		groups.AwaitEmpty(t, server)
	})
}

// A member's request or reply is lost. A single attempt leaves no key, and fails with an
// error that names the member and is not ErrNotAcquired. A call that waits retries, and
// gets a count of 1.
func TestAnUnansweredAcquireIsRolledBack(t *testing.T) {
	t.Parallel()
	for _, d := range []faultproxy.Decision{faultproxy.DropReply, faultproxy.DropRequest} {
		redistest.RunVirtual(t, d.String(), func(t *testing.T) {
			f := newPairFixture(t)
			for name, l := range map[string]holdfast.Lock{
				"two servers": f.both(),
				"one server":  f.b.MultiLock(f.b.RLock("c"), f.b.RLock("b")),
			} {
				faultAcquires(f.proxy, d)
				_, err := l.TryLock(groups.TestContext(t), 0, 0)
				f.proxy.Decide(nil)
				if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
					t.Errorf("%s: got %v, want an error other than ErrNotAcquired", name, err)
				}
				groups.WantErrText(t, name, err, `member "b"`)
				groups.AwaitEmpty(t, f.first, f.second)

				f.proxy.OnNew("EVALSHA", d) // a call that waits retries
				h := groups.MustLock(t, l)
				if h.Count() != 1 {
					t.Errorf("%s: got count %d, want 1", name, h.Count())
				}
				groups.MustUnlock(t, h)
				groups.AwaitEmpty(t, f.first, f.second)
			}
		})
	}
}

// Other clients can use the free member during the wait, and cancellation leaves nothing
// in Redis.
func TestAWaitingMultiLockHoldsNoMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		busy := groups.MustLock(t, f.otherB.RLock("b"))
		ctx, cancel := context.WithCancel(groups.TestContext(t))
		got := make(chan error, 1)
		go func() {
			_, err := f.both().Lock(ctx)
			got <- err
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool {
			channels, err := f.second.Do(groups.TestContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) > 0
		})
		redistest.Eventually(t, time.Second, "the free member is released", func() bool { return groups.CountKeys(t, f.first, "a") == 0 })
		for range 20 {
			h, err := f.otherA.RLock("a").TryLock(groups.TestContext(t), 0, 0)
			groups.WantErr(t, "TryLock of the member that is free", err, nil)
			if h != nil {
				groups.MustUnlock(t, h)
			}
			time.Sleep(5 * time.Millisecond)
		}
		cancel()
		if err := <-got; !errors.Is(err, context.Canceled) {
			t.Errorf("Lock: got %v, want context.Canceled", err)
		}
		groups.MustUnlock(t, busy)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// One member's reply is withheld beyond the deadline. Lock returns DeadlineExceeded, and
// neither server keeps a key.
func TestAnAcquireInFlightAtTheDeadlineIsRolledBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		gate := make(chan struct{})
		faultAcquires(f.proxy, faultproxy.Gate(gate))
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		_, err := f.both().Lock(ctx)
		groups.WantErr(t, "Lock", err, context.DeadlineExceeded)
		close(gate)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// A waiter must await the confirmation of its rollback. Otherwise it would find that
// member busy, be woken by its own release, and acquire it again in a loop. It may
// acquire the free member at most three times while it waits, and succeeds once the other
// is free.
func TestAWaiterDoesNotContendWithItsOwnRollback(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		for range 2 {
			f := newPairFixture(t)
			holder := groups.MustLock(t, f.otherB.FairLock("b"))
			monitor := f.first.Monitor(t)
			waiter := make(chan error, 1)
			go func() {
				waiter <- f.a.MultiLock(f.a.RLock("a"), f.b.FairLock("b")).Do(groups.TestContext(t), func(context.Context) error { return nil })
			}()
			redistest.Eventually(t, 5*time.Second, "the waiter is queued", func() bool {
				n, err := f.second.Do(t.Context(), "LLEN", keys.Queue("b")).Int()
				return err == nil && n == 1
			})
			time.Sleep(300 * time.Millisecond) // the waiter should be idle meanwhile
			taken := 0
			for _, line := range monitor() {
				if strings.Contains(line, `"HSET" "a"`) {
					taken++
				}
			}
			if taken > 3 {
				t.Errorf("got %d acquires of the free member during the wait, want at most 3", taken)
			}
			groups.MustUnlock(t, holder)
			if err := <-waiter; err != nil {
				t.Error(err)
			}
			groups.AwaitEmpty(t, f.first, f.second)
		}
	})
}
