package waiting

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	firstAttemptLimit = 200 * time.Millisecond
	longRoundTrip     = 10 * time.Millisecond
)

var withShortWait = holdfast.WithWait(longRoundTrip / 2)

func TestAShortWaitAllowsForTheFirstAttempt(t *testing.T) {
	forEachType(t, allTypes, func(z *fixture.Env, kind string) {
		// A new client acquires a free lock, and reenters it. With a fixed lease, a multi
		// lock also confirms its members.
		acquire := newProcess(z, longRoundTrip).open(kind)
		h := z.MustAcquire(acquire, withShortWait, holdfast.WithLease(time.Minute))
		if kind != "semaphore" && kind != "permits" {
			inner, err := acquire(h.Context(z.Ctx()), withShortWait)
			z.WantError("reentry", err, nil)
			z.MustUnlock(inner)
		}
		z.MustUnlock(h)
		time.Sleep(time.Second)

		// A busy lock takes the attempt and its cleanup, or the wait if that is longer.
		holder := occupy(z, kind)
		for _, wait := range []time.Duration{longRoundTrip / 2, 10 * longRoundTrip, longRoundTrip / 2} {
			w := z.StartAcquire(acquire, holdfast.WithWait(wait))
			wantFailure(z, w, holdfast.ErrNotAcquired, time.Now(), max(wait, longRoundTrip), wait+4*longRoundTrip)
			time.Sleep(10 * longRoundTrip)
		}

		// The client now remembers contention.
		z.MustUnlock(holder)
		z.MustUnlock(z.MustAcquire(acquire, withShortWait))
	})
}

func TestAShortWaitIsBoundedInAnOutage(t *testing.T) {
	forEachType(t, []string{"plain", "spread multi", "quorum"}, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0)
		check := func(timeout, wait, want time.Duration, outcome fixture.Outcome) {
			z.Helper()
			ctx, cancel := context.WithTimeout(z.Ctx(), timeout)
			defer cancel()
			start := time.Now()
			_, err := p.open(kind)(ctx, holdfast.WithWait(wait))
			if fixture.WantOutcome(z, "Lock", err, outcome); time.Since(start) != want {
				z.Errorf("the call ended after %v, want %v", time.Since(start), want)
			}
		}
		const short = 50 * time.Millisecond
		p.down.Store(3)
		check(time.Hour, short, short, fixture.Outcome{Unavailable: true})
		p.down.Store(0)
		z.Proxy.BlackHole(true)
		defer z.Proxy.BlackHole(false)
		check(time.Hour, short, firstAttemptLimit, fixture.Outcome{Unavailable: true})
		check(2*short, short, 2*short, fixture.Outcome{Unavailable: true, DeadlineExceeded: true})
		check(time.Hour, 5*short, 5*short, fixture.Outcome{Unavailable: true})
	})
}

func TestAShortWaitThatExpiresDuringAConfirmationIsNoCancellation(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		acquire := newProcess(z, firstAttemptLimit*3/5).open("spread multi")
		z.MustUnlock(z.MustAcquire(acquire))
		_, err := acquire(z.Ctx(), withShortWait, holdfast.WithLease(time.Minute))
		fixture.WantOutcome(z, "Lock", err, fixture.Outcome{Unavailable: true})
	})
}

// For a queued call, the head's attempt takes the place of its own first one.
func TestAShortWaitInALocalQueueEndsWithTheFirstReply(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		acquire := newProcess(z, longRoundTrip).open("plain")
		z.MustUnlock(z.MustAcquire(acquire))
		z.MustLock(z.Other)
		start := time.Now()
		startCalls(z, 1, acquire)
		wantFailure(z, z.StartAcquire(acquire, withShortWait), holdfast.ErrNotAcquired, start, longRoundTrip, 2*longRoundTrip)
		wantFailure(z, z.StartAcquire(acquire, withShortWait), holdfast.ErrNotAcquired, time.Now(), longRoundTrip/2, longRoundTrip/2)
	})
}

func TestAShortWaitGetsAFreePermitOfARateLimiter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		limiter := z.DistantClient(150*time.Millisecond).RateLimiter("api", 10, time.Second)
		z.WantError("Acquire", limiter.Acquire(z.Ctx(), 1), nil)
		time.Sleep(time.Second)
		z.WantError("TryAcquire", limiter.TryAcquire(z.Ctx(), 1, time.Millisecond), nil)
	})
}
