package holds

import (
	"context"
	"errors"
	"sync"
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

// doLate makes a request whose turn would come late, and returns how long it waited for its work.
func doLate(z *fixture.Env, opts ...holdfast.AcquireOption) time.Duration {
	start := time.Now()
	z.WantError("a late call", doBehind(z, late, timesOut(z), 0, opts...), nil)
	return time.Since(start)
}

// wantNoSittingOut checks that a late request takes its turn.
func wantNoSittingOut(z *fixture.Env) {
	z.Helper()
	if waited := doLate(z); waited > late+300*time.Millisecond {
		z.Errorf("got a wait of %v, want about %v", waited, late)
	}
}

func TestLongWorkThatWasInterruptedDoesNotStartTooLate(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		start, timely := time.Now(), make(chan error)
		time.AfterFunc(late-100*time.Millisecond, func() { timely <- z.Lock.Do(timesOut(z)(), sleepFor(1600*time.Millisecond)) })
		err := doBehind(z, late, timesOut(z), 0)
		wantAbout(z, "a late call", start, 4*time.Second)
		for _, want := range []error{holdfast.ErrNotAcquired, context.DeadlineExceeded, errHungUp} {
			z.WantError("a late call", err, want)
		}
		z.WantError("the call that it gave way to", <-timely, nil)

		start, err = time.Now(), doBehind(z, 2900*time.Millisecond, timesOut(z), 0, holdfast.WithWait(2700*time.Millisecond))
		wantAbout(z, "a call with a wait", start, 2700*time.Millisecond)
		if !errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.DeadlineExceeded) {
			z.Errorf("a call with a wait: got %v, want only ErrNotAcquired", err)
		}

		z.WantError("short work", z.Lock.Do(context.Background(), sleepFor(time.Millisecond)), nil)
		wantNoSittingOut(z)
	})
}

// The calls fill a cache, which the holder has just done, so their work is short this time.
func TestCallsThatSitOutTakeALockThatStaysFree(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		var calls sync.WaitGroup
		for range 5 {
			calls.Go(func() {
				time.Sleep(50 * time.Millisecond)
				z.WantError("a late call", z.Lock.Do(timesOut(z)(), sleepFor(0)), nil)
			})
		}
		if waited := doLate(z); waited < late+400*time.Millisecond || waited > late+time.Second {
			z.Errorf("got a wait of %v, want about 600 ms more than %v", waited, late)
		}
		calls.Wait()
	})
}

func TestACallThatSitsOutTakesALockThatIsFreedAtItsEnd(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		start := time.Now()
		z.WantError("a late call", doBehind(z, 3600*time.Millisecond, timesOut(z), 0), nil)
		if waited := time.Since(start); waited > 3900*time.Millisecond {
			z.Errorf("got a wait of %v, want 100 ms of the call's 4 s left", waited)
		}
	})
}

// Two workers keep the lock busy with turns of 50 ms.
func TestCallsDoNotSitOutForShortWork(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		ctx, stop := context.WithCancel(z.Context())
		var workers sync.WaitGroup
		for range 2 {
			workers.Go(func() {
				for time.Sleep(time.Second); ctx.Err() == nil; {
					_ = z.Other.Do(ctx, sleepFor(50*time.Millisecond))
				}
			})
		}
		doLate(z)
		stop()
		workers.Wait()
	})
}

// Turns of 300 ms are ahead of two calls and behind them. The second call's last second in the
// queue begins just before the first one's ends.
func TestACallKeepsItsPlaceAmongShortWork(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		var calls sync.WaitGroup
		shortTurns := func(n int) {
			for range n {
				calls.Go(func() {
					_ = z.Lock.Do(z.Context(), func(context.Context) error { time.Sleep(300 * time.Millisecond); return nil })
				})
				time.Sleep(time.Millisecond)
			}
		}
		z.WantError("the long job", doBehind(z, 0, z.Context, 6*time.Second), nil)
		shortTurns(18)
		for _, gap := range []time.Duration{900 * time.Millisecond, time.Millisecond} {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(z.Context(), 10*time.Second)
				defer cancel()
				z.WantError("a late call", z.Lock.Do(ctx, sleepFor(1500*time.Millisecond)), nil)
			})
			time.Sleep(gap)
		}
		shortTurns(18)
		calls.Wait()
	})
}

// sitOutTogether makes 20 calls of l with a deadline of 30 s, which sit out after 9 s while a
// holder has the lock for held. It returns their errors.
func sitOutTogether(z *fixture.Env, l holdfast.Lock, held time.Duration, meanwhile func()) []error {
	z.Lock = l
	overload(z, timesOut(z))
	z.WantError("the long job", doBehind(z, 0, z.Context, 20*time.Second), nil)
	h := z.MustLock(z.Other)
	time.AfterFunc(held, func() { _ = h.Unlock(z.Context()) })
	var calls sync.WaitGroup
	errs := make([]error, 20)
	for i := range errs {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(z.Context(), 30*time.Second)
			defer cancel()
			errs[i] = l.Do(ctx, sleepFor(5*time.Millisecond))
		})
		time.Sleep(20 * time.Millisecond)
	}
	meanwhile()
	calls.Wait()
	return errs
}

func TestPollingCallsThatSitOutDoNotRejoinInLockstep(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		polling := fixture.ExclusiveLocks["polling"](z.Client, z.Lock.Name())
		for _, err := range sitOutTogether(z, polling, 24*time.Second, func() {}) {
			z.WantError("a polling call", err, nil)
		}
	})
}

func TestCallsThatSitOutReportAnOutage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		defer z.Proxy.BlackHole(false)
		outage := func() { time.AfterFunc(10*time.Second, func() { z.Proxy.BlackHole(true) }) }
		for _, err := range sitOutTogether(z, z.Lock, 12*time.Second, outage) {
			z.WantError("a call in an outage", err, holdfast.ErrUnavailable)
		}
	})
}

// The last job begins with 3.5 s left, although an earlier one has taken 7 s.
func TestAShorterRunEndsTheSittingOutOfABatch(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		z.WantError("the long job", doBehind(z, 0, z.Context, 7*time.Second), nil)
		ctx, cancel := context.WithTimeout(z.Context(), 11*time.Second)
		defer cancel()
		start := time.Now()
		var calls sync.WaitGroup
		for range 6 {
			calls.Go(func() { z.WantError("a job", z.Lock.Do(ctx, sleepFor(1500*time.Millisecond)), nil) })
		}
		calls.Wait()
		wantAbout(z, "the batch", start, 9*time.Second)
	})
}

func TestOneInterruptionMakesNoCallSitOut(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.WantError("the interrupted call", doBehind(z, time.Second, timesOut(z), time.Minute), errHungUp)
		time.Sleep(4 * time.Second) // the lock delay
		start := time.Now()
		z.WantError("a late call", doBehind(z, 3100*time.Millisecond, timesOut(z), 0), nil)
		wantAbout(z, "a late call", start, 3100*time.Millisecond)
	})
}

func TestCallsSitOutOnlyForAWhileAfterAnInterruption(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		overload(z, timesOut(z))
		for start := time.Now(); time.Since(start) < 2*time.Minute; time.Sleep(20 * time.Second) {
			z.WantError("a call in time", doBehind(z, 0, timesOut(z), 1600*time.Millisecond), nil)
		}
		wantNoSittingOut(z)
	})
}

// Callers hang up after 4 s, so the next is expected to. It is back in the queue after 4.5 s.
func TestACallThatOutlivesItsExpectedTimeoutWaitsAgain(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		overload(z, hangsUp(z))
		start := time.Now()
		z.WantError("a patient call", doBehind(z, 5*time.Second, z.Context, 0), nil)
		wantAbout(z, "a patient call", start, 5*time.Second)
	})
}

func TestOneHangUpDoesNotShortenAWait(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		overload(z, hangsUp(z))
		z.WantError("a patient call", doBehind(z, 3950*time.Millisecond, z.Context, 0, holdfast.WithWait(4*time.Second)), nil)
	})
}
