package holds

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// doBehind calls z.Lock.Do with the same function each time, while a holder has the lock for held.
func doBehind(z *fixture.Env, held time.Duration, ctx func() context.Context, took time.Duration, opts ...holdfast.AcquireOption) error {
	h := z.MustLock(z.Other)
	time.AfterFunc(held, func() { _ = h.Unlock(z.Context()) })
	return z.Lock.Do(ctx(), sleepFor(took), opts...)
}

// timesOut and hangsUp return functions that create the context of a request of 4 s.
func timesOut(z *fixture.Env) func() context.Context {
	return func() context.Context {
		ctx, cancel := context.WithTimeoutCause(z.Context(), 4*time.Second, errHungUp)
		z.Cleanup(cancel)
		return ctx
	}
}

func hangsUp(z *fixture.Env) func() context.Context {
	return func() context.Context { return canceledAfter(z, 4*time.Second) }
}

// overload makes the function time out once after a wait, and then take 1.6 s.
func overload(z *fixture.Env, request func() context.Context) {
	z.WantError("the interrupted call", doBehind(z, time.Second, request, time.Minute), errHungUp)
	z.WantError("a call in time", doBehind(z, 0, request, 1600*time.Millisecond), nil)
}

const late = 2500 * time.Millisecond // leaves a request 1.5 s

func TestLongWorkThatWasInterruptedDoesNotStartTooLate(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		start := time.Now()
		err := doBehind(z, late, timesOut(z), 0)
		wantAbout(z, "a late call", start, 4*time.Second)
		for _, want := range []error{holdfast.ErrNotAcquired, context.DeadlineExceeded, errHungUp} {
			z.WantError("a late call", err, want)
		}

		start, err = time.Now(), doBehind(z, late, timesOut(z), 0, holdfast.WithWait(3*time.Second))
		wantAbout(z, "a call with a wait", start, 3*time.Second)
		if !errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.DeadlineExceeded) {
			z.Errorf("a call with a wait: got %v, want only ErrNotAcquired", err)
		}

		z.WantError("short work", doBehind(z, 0, timesOut(z), time.Millisecond), nil)
		z.WantError("a late call after short work", doBehind(z, late, timesOut(z), 0), nil)
	})
}

func TestOneInterruptionMakesNoCallSitOut(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.WantError("the interrupted call", doBehind(z, time.Second, timesOut(z), time.Minute), errHungUp)
		z.WantError("a late call", doBehind(z, 3500*time.Millisecond, timesOut(z), 0), nil)
	})
}

func TestRefusalsDoNotKeepCallsSittingOut(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		for start := time.Now(); time.Since(start) < 2*time.Minute; {
			_ = doBehind(z, late, timesOut(z), 0)
		}
		z.WantError("a late call", doBehind(z, late, timesOut(z), 0), nil)
	})
}

// Callers hang up after 4 s, so the next is expected to. It sits out until 4.5 s, unless that
// would cost its place in a fair queue.
func TestACallThatOutlivesItsExpectedTimeoutWaitsAgain(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, hangsUp(z))
		start, want := time.Now(), 4500*time.Millisecond
		if strings.HasSuffix(z.Name(), "/fair") || strings.HasSuffix(z.Name(), "/multi") {
			want = late
		}
		z.WantError("a patient call", doBehind(z, late, z.Context, 0), nil)
		wantAbout(z, "a patient call", start, want)
	})
}
