package holds

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const protectedWork = time.Second

// sleepFor returns work that takes d, or returns the cause with which its context ends first.
// Inlining would make it a different function at each call site; see late_work_test.go.
//
//go:noinline
func sleepFor(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// canceledAfter returns a context that is canceled with errHungUp after d.
func canceledAfter(z *fixture.Env, d time.Duration) context.Context {
	ctx, cancel := context.WithCancelCause(z.Context())
	time.AfterFunc(d, func() { cancel(errHungUp) })
	return ctx
}

var errHungUp = errors.New("the caller has hung up")

// wantAbout fails the test unless d has passed since start, and less than expiry more.
func wantAbout(z *fixture.Env, what string, start time.Time, d time.Duration) {
	z.Helper()
	if got := time.Since(start); got < d || got > d+expiry {
		z.Errorf("%s took %v, want %v", what, got, d)
	}
}

func TestTheCallerCannotInterruptTheFirstSecond(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		z.WantError("short work", z.Lock.Do(canceledAfter(z, 100*time.Millisecond), sleepFor(900*time.Millisecond)), nil)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), 0, expiry)

		for _, hangUp := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
			start := time.Now()
			z.WantError("long work", z.Lock.Do(canceledAfter(z, hangUp), sleepFor(time.Minute)), errHungUp)
			wantAbout(z, "long work", start, max(hangUp, protectedWork))
			wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), longDelay-time.Millisecond, expiry)
		}
	})
}

func TestProtectedWorkSeesItsDeadline(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		redistest.RunVirtual(t, timeout.String(), func(t *testing.T) {
			z := fixture.New(t)
			ctx, cancel := context.WithTimeout(z.Ctx(), timeout)
			defer cancel()
			start := time.Now()
			err := z.Lock.Do(ctx, func(ctx context.Context) error {
				deadline, _ := ctx.Deadline()
				query, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				<-query.Done()
				wantAbout(z, "the cancellation after the deadline", deadline, 0)
				return query.Err()
			})
			z.WantError("Do", err, context.DeadlineExceeded)
			wantAbout(z, "Do", start, max(timeout, protectedWork))
		})
	}
}

func TestOnlyExclusiveWorkWithTheDefaultDelayIsProtected(t *testing.T) {
	t.Parallel()
	work := sleepFor(time.Minute)
	for name, do := range map[string]func(*fixture.Env, context.Context) error{
		"a lock delay": func(z *fixture.Env, ctx context.Context) error {
			return z.Lock.Do(ctx, work, holdfast.WithLockDelay(time.Second))
		},
		"a read lock": func(z *fixture.Env, ctx context.Context) error {
			return z.Client.ReadWriteLock("orders").ReadLock().Do(ctx, work)
		},
		"a semaphore": func(z *fixture.Env, ctx context.Context) error {
			return z.Client.Semaphore("gpus", holdfast.WithInitialPermits(1)).Do(ctx, 1, work)
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			start := time.Now()
			z.WantError("Do", do(z, canceledAfter(z, 100*time.Millisecond)), errHungUp)
			wantAbout(z, "Do", start, 100*time.Millisecond)
		})
	}
}

// A lost lock would get no delay.
func TestProtectedWorkKeepsHalfOfAFixedLease(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		lease := holdfast.WithLease(time.Second)
		nested := func(ctx context.Context) error { return z.Client.RLock("stock").Do(ctx, sleepFor(time.Minute)) }
		for _, work := range []func(context.Context) error{sleepFor(time.Minute), nested} {
			start := time.Now()
			z.WantError("Do", z.Lock.Do(canceledAfter(z, 100*time.Millisecond), work, lease), errHungUp)
			wantAbout(z, "Do", start, 490*time.Millisecond)
			wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), lockDelay-time.Millisecond, expiry)
		}
	})
}

func TestNestedCallsShareTheSecondAfterTheirCallerHasLeft(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		start := time.Now()
		z.WantError("Do", z.Client.RLock("stock").Do(canceledAfter(z, 50*time.Millisecond), func(ctx context.Context) error {
			time.Sleep(900 * time.Millisecond)
			return z.Lock.Do(ctx, sleepFor(time.Minute))
		}), errHungUp)
		wantAbout(z, "Do", start, protectedWork)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), longDelay-time.Millisecond, expiry)
	})
}

// lose makes h find that the lock l is gone.
func lose(z *fixture.Env, l holdfast.Lock, h holdfast.Hold) {
	z.Helper()
	_, err := l.ForceUnlock(z.Ctx())
	z.WantError("ForceUnlock", err, nil)
	z.WantError("Extend", h.Extend(z.Ctx(), time.Second), holdfast.ErrLost)
}

func TestALossCancelsProtectedWork(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		err := z.Lock.Do(z.Ctx(), func(ctx context.Context) error {
			inner, err := z.Lock.Lock(ctx)
			z.WantError("the reentry", err, nil)
			lose(z, z.Other, inner)
			z.WantError("the work's context", context.Cause(ctx), holdfast.ErrLost)
			return nil
		})
		z.WantError("Do", err, holdfast.ErrLost)
	})
}

// The work must have been canceled by the time that the end of the outer hold is visible, also
// through another call of Do.
func TestTheEndOfAnEnclosingHoldCancelsProtectedWork(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		for _, want := range []error{holdfast.ErrUnlocked, holdfast.ErrLost} {
			h := z.MustLock(z.Lock)
			_ = h.Context(z.Ctx()) // the work's is not the hold's first context
			_ = z.Client.RLock("stock").Do(h.Context(z.Ctx()), func(ctx context.Context) error {
				return z.Client.RLock("mail").Do(ctx, func(ctx context.Context) error {
					if want == holdfast.ErrUnlocked {
						z.MustUnlock(h)
					} else {
						lose(z, z.Other, h)
					}
					z.WantError("the work's context", context.Cause(ctx), want)
					return nil
				})
			})
		}
	})
}

func TestWorkThatHasLeftAnEnclosingHoldOutlivesIt(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(h.Context(z.Ctx())), time.Minute)
		defer cancel()
		z.WantError("work during the loss", z.Client.RLock("stock").Do(cleanup, func(ctx context.Context) error {
			lose(z, z.Other, h)
			return sleepFor(2 * time.Second)(ctx)
		}), nil)
		time.AfterFunc(100*time.Millisecond, cancel)
		z.WantError("protected work after the loss", z.Client.RLock("stock").Do(cleanup, sleepFor(900*time.Millisecond)), nil)
	})
}

func TestCloseWaitsForCanceledWork(t *testing.T) {
	t.Parallel()
	lead := func(stopsAfter time.Duration) func(context.Context, holdfast.Lock) error {
		return func(ctx context.Context, l holdfast.Lock) error {
			return holdfast.Lead(ctx, l, func(ctx context.Context, _ holdfast.Hold) error {
				<-ctx.Done()
				time.Sleep(stopsAfter)
				return nil
			})
		}
	}
	const ms = time.Millisecond
	for name, row := range map[string]struct {
		run         func(context.Context, holdfast.Lock) error
		took, delay time.Duration
	}{
		"a leader":      {lead(50 * ms), 50 * ms, longDelay},
		"a slow leader": {lead(2000 * ms), 2000 * ms, longDelay},
		"a decorated leader": {took: 50 * ms, delay: longDelay, run: func(ctx context.Context, l holdfast.Lock) error {
			return lead(50*ms)(ctx, decoratedLock{l})
		}},
		"protected work": {took: 500 * ms, run: func(ctx context.Context, l holdfast.Lock) error {
			return l.Do(ctx, sleepFor(610*ms))
		}},
	} {
		for _, kind := range []string{"plain", "multi", "quorum"} {
			redistest.RunVirtual(t, name+", "+kind, func(t *testing.T) {
				var log fixture.Log
				z, open := fixture.New(t, holdfast.WithLogger(log.Logger())), exclusiveLocks()[kind]
				ctx, returned := canceledAfter(z, 100*ms), make(chan error, 1)
				go func() { returned <- row.run(ctx, open(z, z.Client)) }()
				<-ctx.Done()
				start := time.Now()
				z.WantError("Close", z.Client.Close(), nil)
				wantAbout(z, "Close", start, row.took)
				z.Proxy.Close() // the process exits
				wantAcquiredAfter(z, z.StartAcquire(open(z, z.DirectClient()).Lock), start, row.took+row.delay, 2*expiry)
				z.WantError("the call", <-returned, nil)
				if text := log.Text(t); strings.Contains(text, "open holds") {
					t.Errorf("got the log %s, want no open holds", text)
				}
			})
		}
	}
}

// The holds stay open while Close waits for the leader, so they must still be verified.
func TestCloseNoticesAFlushWhileItWaitsForWork(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h, ctx, returned := z.MustLock(z.Lock), canceledAfter(z, 2*time.Second), make(chan error, 1)
		go func() {
			returned <- holdfast.Lead(ctx, z.Client.RLock("leader"), func(context.Context, holdfast.Hold) error {
				time.Sleep(4 * time.Second)
				return nil
			})
		}()
		<-ctx.Done()
		z.Exec("FLUSHALL")
		z.WantError("Close", z.Client.Close(), nil)
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
		z.WantError("Lead", <-returned, nil)
	})
}

// A decoratedLock returns holds of the application's own type.
type decoratedLock struct{ innerLock }

type innerLock = holdfast.Lock

func (l decoratedLock) Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	h, err := l.innerLock.Lock(ctx, opts...)
	return struct{ holdfast.Hold }{h}, err
}

func TestCloseLimitsItsWaitForWork(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		hangUp, took time.Duration
		closesItself bool
	}{
		"it ignores its context": {hangUp: time.Second, took: 3 * time.Second},
		"it is not canceled":     {hangUp: time.Minute, took: 50 * time.Millisecond},
		"it calls Close":         {hangUp: time.Second, closesItself: true},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			var log fixture.Log
			z := fixture.New(t, holdfast.WithLogger(log.Logger()))
			_ = z.Lock.Do(canceledAfter(z, row.hangUp), func(context.Context) error {
				time.Sleep(2 * time.Second)
				start, closed := time.Now(), make(chan error, 1)
				if row.closesItself {
					closed <- z.Client.Close()
				} else {
					go func() { closed <- z.Client.Close() }()
				}
				z.WantError("Close", <-closed, nil)
				wantAbout(z, "Close", start, row.took)
				return nil
			})
			if text := log.Text(t); !strings.Contains(text, `"holds":1`) {
				t.Errorf("got the log %q, want one open hold", text)
			}
		})
	}
}
