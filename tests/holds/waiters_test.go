package holds

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// An expiry publishes no message, so the waiter's own timer must wake it.
func TestAWaiterAcquiresAsSoonAsADeadHoldersLeaseExpires(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		start := time.Now()
		holder := v.NewLink()
		v.MustLock(holder, holdfast.WithLease(25*time.Second))
		holder.DropAll.Store(true) // as if the holder had died
		v.MustLock(v.NewLink())
		if took := time.Since(start); took < 25*time.Second || took > 25*time.Second+100*time.Millisecond {
			v.Errorf("acquired after %v, want 25s to 25.1s", took)
		}
	})
}

// During five hours, a waiter sends at most one attempt per 4.5 s and one PING per
// second. The release then still wakes it immediately.
func TestAWaiterSendsFewCommandsDuringALongWait(t *testing.T) {
	redistest.Long(t)
	fixture.InBubble(t, func(v *fixture.Bubble) {
		holder, waiter := v.NewLink(), v.NewLink()
		h := v.MustLock(holder)
		got := make(chan holdfast.Hold)
		go func() { got <- v.MustLock(waiter) }()
		time.Sleep(time.Minute)
		before := waiter.Writes.Load()
		time.Sleep(5 * time.Hour)
		const limit = 5*3600*10/45 + 5*3600 // one attempt per 4.5 s, and one PING per second
		if n := waiter.Writes.Load() - before; n > limit {
			v.Errorf("got %d writes in 5 hours, want at most %d", n, limit)
		}
		release := time.Now()
		if err := h.Unlock(context.Background()); err != nil {
			v.Error(err)
		}
		<-got
		if took := time.Since(release); took > 10*time.Millisecond {
			v.Errorf("acquired %v after the release, want at most 10ms", took)
		}
	})
}

// A subscription can lose messages without any error, so a waiter also polls. It acquires
// within 10 s after the key is deleted, although the holder's lease was an hour.
func TestTheFallbackPollFindsALockThatWasFreedWithoutAMessage(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		v.MustLock(v.NewLink(), holdfast.WithLease(time.Hour))
		waiter := v.NewLink()
		got := make(chan holdfast.Hold)
		go func() { got <- v.MustLock(waiter) }()
		time.Sleep(time.Minute)
		v.Server.Del("orders") // publishes no message
		free := time.Now()
		<-got
		if took := time.Since(free); took > 10*time.Second {
			v.Errorf("acquired %v after the lock was freed, want at most 10s", took)
		}
	})
}

// TryLock returns after exactly its wait, other calls return when their context is done,
// and Unlock returns within 3 s. No error claims that the lock is busy or lost.
func TestCallsReturnByTheirDeadlinesIfRedisIsUnresponsive(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		orders := l.Client.RLock("orders")
		h := v.MustLock(l)
		l.DropAll.Store(true)
		for _, wait := range []time.Duration{time.Millisecond, 200 * time.Millisecond, 20 * time.Second} {
			start := time.Now()
			_, err := l.Client.RLock("other").TryLock(context.Background(), wait, 0)
			if took, want := time.Since(start), max(wait, 200*time.Millisecond); took != want {
				v.Errorf("TryLock(%v) returned after %v, want %v", wait, took, want)
			}
			if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
				v.Errorf("TryLock(%v): got %v, want an error about the missing reply", wait, err)
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		for op, call := range map[string]func() error{
			"Lock":        func() error { _, err := orders.Lock(ctx); return err },
			"IsLocked":    func() error { _, err := orders.IsLocked(ctx); return err },
			"ForceUnlock": func() error { _, err := orders.ForceUnlock(ctx); return err },
			"Check":       func() error { return l.Client.Check(ctx) },
		} {
			if err := call(); !errors.Is(err, context.DeadlineExceeded) {
				v.Errorf("%s: got %v, want DeadlineExceeded", op, err)
			}
		}
		start := time.Now()
		if err := h.Unlock(context.Background()); err == nil || errors.Is(err, holdfast.ErrLost) {
			v.Errorf("Unlock: got %v, want an error about the missing reply", err)
		}
		if took := time.Since(start); took > 3*time.Second {
			v.Errorf("Unlock returned after %v, want at most 3s", took)
		}
	})
}

// Another program has written a lock that never expires. A waiter sends only a few
// attempts, and ForceUnlock removes the lock.
func TestALockWithoutATTLBlocksWaitersWithoutBusyPolling(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", fixture.JavaOwner, "1")
		before := z.CommandCount("evalsha")
		_, err := z.Lock.TryLock(z.Ctx(), time.Second, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		if n := z.CommandCount("evalsha") - before; n > 7 {
			z.Errorf("got %d scripts in a second, want at most 7", n)
		}
		freed, err := z.Lock.ForceUnlock(z.Ctx())
		if !freed || err != nil {
			z.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Lock))
	})
}
