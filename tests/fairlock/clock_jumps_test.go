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

// newFairClock sets the scene for a fair lock whose places are kept for a second.
func newFairClock(t *testing.T) (*fair, *redistest.Clock) {
	t.Helper()
	server, clock := redistest.StartWithClock(t)
	z := &fair{fixture.NewOn(t, server)}
	z.Lock = z.Client.FairLock("orders", holdfast.WithWaiterLease(waiterLease))
	z.Other = z.DirectClient().FairLock("orders", holdfast.WithWaiterLease(waiterLease))
	return z, clock
}

// The places of a queue are judged by the server's clock. If it jumps forward over them
// all, the order may be lost, but nobody is: everybody gets the lock.
func TestHazardFairServerClockJumpsForward(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairClock(t)
		held := z.MustLock(z.Lock, holdfast.WithLease(2*fixture.ClockJump))
		waiters := []*fixture.Waiter{z.queues(z.Ctx(), z.Other), z.queues(z.Ctx(), z.Lock), z.queues(z.Ctx(), z.Other)}
		z.SetClock(clock, fixture.ClockJump)
		_, err := z.Other.TryLock(z.Ctx(), 0, 0) // looks at the queue, and drops whose time is over
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		z.gone(waiterLease, len(waiters)) // all have a place again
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
				z.Fatalf("after %v nobody has the lock", waiterLease)
			}
		}
		z.clean()
	})
}

// If the clock jumps back, those who wait keep their order, and their next renewals put
// their places right.
func TestHazardFairServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairClock(t)
		held := z.MustLock(z.Lock)
		waiters := []*fixture.Waiter{z.queues(z.Ctx(), z.Other), z.queues(z.Ctx(), z.Lock), z.queues(z.Ctx(), z.Other)}
		z.SetClock(clock, -fixture.ClockJump)
		redistest.Eventually(z, waiterLease, "the places end a waiter lease from now", func() bool {
			return z.lastPlace() <= waiterLease
		})
		z.MustUnlock(held)
		for _, w := range waiters {
			z.AwaitAndUnlock(fixture.Slack, w) // it would take the next one longer, if it were another one's turn
		}
		z.clean()
	})
}

// A dead waiter's place stays for as long as the clock jumped back; whoever enters the
// queue next cuts it to fifteen seconds.
func TestHazardFairDeadWaiterAndServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, clock := newFairClock(t)
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(1, waiterLease)
		crash()
		z.SetClock(clock, -fixture.ClockJump)
		if left := z.lastPlace(); left < fixture.ClockJump-waiterLease {
			z.Errorf("the dead one's place: got %v left, want about %v", left, fixture.ClockJump)
		}
		w := z.queues(z.Ctx(), z.Lock)
		if left := z.lastPlace(); left > 15*time.Second {
			z.Errorf("the dead one's place: got %v left, want at most 15s", left)
		}
		z.MustUnlock(held)
		z.waits(w)
		z.SetClock(clock, -fixture.ClockJump+15*time.Second) // so long later
		z.AwaitAndUnlock(waiterLease/3, w)
		z.clean()
	})
}

// lastPlace tells how much longer the last of the places is kept.
func (z *fair) lastPlace() time.Duration {
	z.Helper()
	last := z.members("ZRANGE", keys.Timeout("orders"), -1, -1, "WITHSCORES")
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
