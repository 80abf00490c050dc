package fairlock

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// newFairEnvWithClock returns a fairEnv with a short waiter lease, on a server whose
// clock can be set.
func newFairEnvWithClock(t *testing.T) (*fairEnv, *redistest.Clock) {
	t.Helper()
	server, clock := redistest.StartWithClock(t)
	return newFairEnvOn(t, server, holdfast.WithWaiterLease(waiterLease)), clock
}

// longestEntryTTL returns the time until the last queue entry expires, by the server's
// clock.
func (z *fairEnv) longestEntryTTL() time.Duration {
	z.Helper()
	last := z.query("ZRANGE", keys.Timeout("orders"), -1, -1, "WITHSCORES")
	score, err := strconv.ParseFloat(last[1], 64)
	if err != nil {
		z.Fatal(err)
	}
	now, err := z.RDB.Time(z.Ctx()).Result()
	if err != nil {
		z.Fatal(err)
	}
	return time.UnixMilli(int64(score)).Sub(now)
}

// The server's clock jumps past the expiry of all queue entries. The waiters may lose
// their order, but they rejoin the queue and each acquires the lock.
func TestAllWaitersAcquireAfterTheServerClockJumpsForward(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairEnvWithClock(t)
		held := z.MustLock(z.Lock, holdfast.WithLease(2*fixture.ClockJump))
		waiters := []*fixture.Waiter{z.startQueued(z.Ctx(), z.Other), z.startQueued(z.Ctx(), z.Lock), z.startQueued(z.Ctx(), z.Other)}
		z.SetClock(clock, fixture.ClockJump)
		_, err := z.Other.TryLock(z.Ctx(), 0, 0) // removes the expired entries
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		z.awaitQueueLength(waiterLease, len(waiters)) // all have rejoined
		z.MustUnlock(held)
		got := make(chan *fixture.Waiter, len(waiters))
		for _, w := range waiters {
			go func() { <-w.Done; got <- w }() // ends with the waiter
		}
		for range waiters {
			select {
			case w := <-got:
				z.AwaitAndUnlock(0, w)
			case <-time.After(waiterLease + fixture.Slack):
				z.Fatalf("after %v: got no holder, want one of the waiters", waiterLease)
			}
		}
		z.awaitCleanup()
	})
}

// The server's clock jumps back, so the entries of three waiters would last too long. The
// next renewals shorten them to one waiter lease again, and the waiters acquire in order.
func TestWaitersKeepTheirOrderAfterTheServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairEnvWithClock(t)
		held := z.MustLock(z.Lock)
		waiters := []*fixture.Waiter{z.startQueued(z.Ctx(), z.Other), z.startQueued(z.Ctx(), z.Lock), z.startQueued(z.Ctx(), z.Other)}
		z.SetClock(clock, -fixture.ClockJump)
		redistest.Eventually(z, waiterLease, "all entries expire within a waiter lease", func() bool {
			return z.longestEntryTTL() <= waiterLease
		})
		z.MustUnlock(held)
		for _, w := range waiters {
			z.AwaitAndUnlock(fixture.Slack, w) // times out if another waiter has acquired first
		}
		z.awaitCleanup()
	})
}

// A backward jump of the server's clock prolongs a dead waiter's entry by the size of the
// jump. The next waiter that joins the queue caps it at 15 s, the default waiter lease,
// and acquires the lock once that time has passed.
func TestANewWaiterCapsADeadEntryAfterTheServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairEnvWithClock(t)
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(1, waiterLease)
		crash()
		z.SetClock(clock, -fixture.ClockJump)
		if left := z.longestEntryTTL(); left < fixture.ClockJump-waiterLease {
			z.Errorf("the dead waiter's entry: got %v left, want about %v", left, fixture.ClockJump)
		}
		w := z.startQueued(z.Ctx(), z.Lock)
		if left := z.longestEntryTTL(); left > 15*time.Second {
			z.Errorf("the dead waiter's entry: got %v left, want at most 15s", left)
		}
		z.MustUnlock(held)
		z.wantWaiting(w)
		z.SetClock(clock, -fixture.ClockJump+15*time.Second) // skips these 15 s
		z.AwaitAndUnlock(waiterLease/3, w)
		z.awaitCleanup()
	})
}

// The server's clock is an hour ahead of or behind the clients' clocks. Entries still
// last one waiter lease by the server's clock, and the waiters acquire in order.
func TestEntriesExpireByTheServerClock(t *testing.T) {
	for _, offset := range []time.Duration{-time.Hour, time.Hour} {
		fixture.InBubble(t, func(v *fixture.Bubble) {
			v.Server.SetTime(time.Now().Add(offset))
			stop, stopped := make(chan struct{}), make(chan struct{})
			go func() { // advances the server's clock until stop is closed
				defer close(stopped)
				for {
					select {
					case <-stop:
						return
					case <-time.After(time.Millisecond):
						v.Server.SetTime(time.Now().Add(offset))
					}
				}
			}()
			h := mustLockFair(v, v.NewLink())
			first, second := enqueue(v), enqueue(v)
			for range 10 {
				time.Sleep(7 * time.Second)
				if got := queuedOwners(v); len(got) != 2 {
					v.Fatalf("the queue: got %v, want two entries", got)
				}
				if left := time.Until(entryExpiry(v, queuedOwners(v)[0])) - offset; left < 9*time.Second || left > 15*time.Second+2*time.Millisecond {
					v.Fatalf("the head's entry: got %v until it expires, want 9s to 15s", left)
				}
			}
			from := time.Now()
			unlock(v, h)
			wantAcquiredAt(v, first, from)
			wantAcquiredAt(v, second, first.at)
			wantNoKeys(v)
			close(stop)
			<-stopped
		})
	}
}
