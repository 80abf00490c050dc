package holds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// shortWaits end before a lock delay does.
var shortWaits = []time.Duration{0, 5 * time.Millisecond, 300 * time.Millisecond}

// wantDelayError fails the test unless err blames a lock delay instead of a holder.
func wantDelayError(z *fixture.Env, err error) {
	z.Helper()
	if !errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrNotAcquired) || !strings.Contains(err.Error(), "lock delay") {
		z.Errorf("got %v, want only ErrUnavailable, which names the lock delay", err)
	}
}

func TestACallThatOnlyADelayKeepsOutStaysForIt(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		for _, wait := range shortWaits {
			for _, l := range []holdfast.Lock{z.Lock, z.Other} {
				at := interrupt(z, z.Ctx(), z.Lock, holdfast.WithLockDelay(longDelay))
				wantAcquiredAfter(z, z.StartAcquire(l.Lock, holdfast.WithWait(wait)), at, longDelay, expiry)
			}
		}
	})
}

func TestAReentryStaysForADelay(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock).Context(z.Ctx())
		for _, wait := range shortWaits {
			at := interrupt(z, outer, z.Lock)
			wantAcquiredAfter(z, fixture.StartWaiter(outer, z.Lock, holdfast.WithWait(wait)), at, lockDelay, expiry)
		}
		interrupt(z, outer, z.Lock)
		limited, cancel := context.WithTimeout(outer, time.Second)
		defer cancel()
		_, err := z.Lock.TryLock(limited, 0, 0)
		wantDelayError(z, err)
	})
}

func TestAReaderStaysForTheDelayOfAWriter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		for _, wait := range shortWaits {
			at := interrupt(z.Env, z.Ctx(), z.Write)
			wantAcquiredAfter(z.Env, z.StartAcquire(z.OtherRead.Lock, holdfast.WithWait(wait)), at, lockDelay, expiry)
		}
	})
}

func TestAPollingCallStaysForADelayThatOutlastsItsPolicy(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		polling := holdfast.WithPolling(func() backoff.BackOff { return backoff.WithMaxRetries(fixture.ConstantBackoff(), 2) })
		open := func(name string) holdfast.Lock { return z.DirectClient().RLock(name, polling) }
		for _, l := range []holdfast.Lock{
			open("orders"), z.Client.MultiLock(open("a"), open("b")), z.Client.RedLock(open("c"), open("d"), open("e")),
		} {
			at := interrupt(z, z.Ctx(), l)
			wantAcquiredAfter(z, z.StartAcquire(l.Lock, holdfast.WithWait(100*time.Millisecond)), at, lockDelay, expiry)
		}
	})
}

// The first call joins the local queue behind a waiter that has yet to learn of the delay.
func TestEveryLocalWaiterStaysForADelay(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		z.WantError("a first call", z.Other.Do(z.Ctx(), sleepFor(0)), nil)
		results := make(chan error)
		call := func(wait time.Duration) {
			results <- z.Other.Do(z.Ctx(), sleepFor(time.Millisecond), holdfast.WithWait(wait))
		}
		time.AfterFunc(10*time.Millisecond, func() { call(time.Minute) })
		interrupt(z, z.Ctx(), z.Lock)
		for range 5 {
			go call(20 * time.Millisecond)
			time.Sleep(50 * time.Millisecond)
		}
		for range 6 {
			z.WantError("Do", <-results, nil)
		}
	})
}

func TestACallWithoutTimeForADelayFailsOnTime(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Lock, holdfast.WithLockDelay(time.Minute))
		for _, wait := range append(shortWaits[:3:3], time.Hour) {
			ctx, cancel := context.WithTimeout(z.Ctx(), time.Second)
			start := time.Now()
			_, err := z.Other.TryLock(ctx, wait, 0)
			cancel()
			wantDelayError(z, err)
			wantAbout(z, fmt.Sprint("a wait of ", wait), start, min(wait, time.Second))
		}
	})
}

func TestACallThatWaitedForAHolderIsRefusedOnTime(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		const wait = 200 * time.Millisecond
		results := make(chan error)
		for _, after := range []time.Duration{10 * time.Millisecond, 20 * time.Millisecond} {
			time.AfterFunc(after, func() {
				start := time.Now()
				_, err := z.Other.TryLock(z.Ctx(), wait, 0)
				wantAbout(z, "TryLock", start, wait)
				results <- err
			})
		}
		interrupt(z, z.Ctx(), z.Lock)
		for range 2 {
			z.WantError("TryLock", <-results, holdfast.ErrNotAcquired)
		}
	})
}

func TestAMultiLockWithAHeldMemberDoesNotStayForAnother(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.MustLock(z.DirectClient().RLock("stock"))
		interrupt(z, z.Ctx(), z.Lock, holdfast.WithLockDelay(longDelay))
		for _, wait := range shortWaits {
			start := time.Now()
			_, err := z.Client.MultiLock(z.Lock, z.Client.RLock("stock")).TryLock(z.Context(), wait, 0)
			z.WantError("TryLock", err, holdfast.ErrNotAcquired)
			wantAbout(z, "TryLock", start, wait)
		}
	})
}

func TestAStayEndsWhenAHolderReplacesTheDelay(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Lock, holdfast.WithLockDelay(time.Hour))
		var calls []*fixture.Waiter
		for _, wait := range shortWaits {
			calls = append(calls, z.StartAcquire(z.Other.Lock, holdfast.WithWait(wait)))
		}
		time.Sleep(time.Second)
		z.Exec("EVAL", "redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], ARGV[1], 1) return redis.call('PEXPIRE', KEYS[1], 60000)",
			1, "orders", "java:1234567890")
		for _, w := range calls {
			z.Await(10*time.Second, "the call returns", w.Done)
			z.WantError("Lock", w.Err, holdfast.ErrNotAcquired)
		}
	})
}

func TestAStayEndsWithItsContextOrClient(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Other, holdfast.WithLockDelay(time.Hour))
		for _, wait := range shortWaits {
			start := time.Now()
			_, err := z.Lock.TryLock(canceledAfter(z, time.Second), wait, 0)
			if wantAbout(z, "TryLock", start, time.Second); !errors.Is(err, context.Canceled) || errors.Is(err, holdfast.ErrUnavailable) {
				z.Errorf("got %v, want only the cancellation", err)
			}
		}
		w := z.StartAcquire(z.Lock.Lock, holdfast.WithWait(0))
		time.Sleep(time.Second)
		z.WantError("Close", z.Client.Close(), nil)
		z.Await(expiry, "the call returns", w.Done)
		z.WantError("Lock", w.Err, holdfast.ErrClosed)
	})
}

func TestAMinimumHoldTimeIsBusyDespiteADelay(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		at := interrupt(z, z.Ctx(), z.Lock, holdfast.WithMinHold(200*time.Millisecond))
		_, err := z.Other.TryLock(z.Ctx(), 0, 0)
		z.WantError("a single attempt", err, holdfast.ErrNotAcquired)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), at, lockDelay, expiry)
	})
}

// If a request stayed for the whole delay, it would have too little time for its work.
func TestStaysForADelayCauseNoLivelock(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Lock, holdfast.WithLockDelay(longDelay))
		served := 0
		for range 20 {
			ctx, cancel := context.WithTimeout(z.Ctx(), 4*time.Second)
			if z.Lock.Do(ctx, sleepFor(1500*time.Millisecond), holdfast.WithWait(0)) == nil {
				served++
			}
			cancel()
			time.Sleep(400 * time.Millisecond)
		}
		if served < 10 {
			z.Errorf("got %d served requests of 20, want at least 10", served)
		}
	})
}
