package holds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	// The delays of work that is interrupted in its first second, and later.
	lockDelay = 500 * time.Millisecond
	longDelay = 3 * time.Second
	// expiry is how much later than a release a waiter may notice that a delay has expired.
	expiry = 30 * time.Millisecond
)

var errDriver = errors.New("driver: bad connection")

// An opener opens "orders" as one exclusive lock type. A quorum lock's servers are simulated
// with three names.
type opener func(z *fixture.Env, first *holdfast.Client) holdfast.Lock

func exclusiveLocks() map[string]opener {
	quorum := func(z *fixture.Env, first *holdfast.Client) holdfast.Lock {
		return first.RedLock(first.RLock("orders"), z.DirectClient().RLock("orders-b"), z.DirectClient().RLock("orders-c"))
	}
	all := map[string]opener{
		"quorum": quorum,
		"multi of quorum": func(z *fixture.Env, first *holdfast.Client) holdfast.Lock {
			return first.MultiLock(quorum(z, first))
		},
	}
	for name, open := range fixture.ExclusiveLocks {
		if name != "polling" {
			all[name] = func(_ *fixture.Env, c *holdfast.Client) holdfast.Lock { return open(c, "orders") }
		}
	}
	return all
}

// forEachExclusiveLock runs test in virtual time with z.Lock and z.Other of each type.
func forEachExclusiveLock(t *testing.T, test func(z *fixture.Env)) {
	t.Parallel()
	for name, open := range exclusiveLocks() {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.Lock, z.Other = open(z, z.Client), open(z, z.DirectClient())
			test(z)
		})
	}
}

// interrupt runs work of 50 ms under l that then fails with its caller's context,
// and returns when it did.
func interrupt(z *fixture.Env, ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) (at time.Time) {
	z.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := l.Do(ctx, func(context.Context) error {
		time.Sleep(50 * time.Millisecond)
		cancel()
		at = time.Now()
		return errDriver
	}, opts...)
	z.WantError("Do", err, errDriver)
	return at
}

// wantAcquiredAfter fails the test unless w acquires between delay and delay+slack after start.
func wantAcquiredAfter(z *fixture.Env, w *fixture.Waiter, start time.Time, delay, slack time.Duration) {
	z.Helper()
	z.AwaitAndUnlock(fixture.Timeout, w)
	if got := w.At.Sub(start); got < delay || got > delay+slack {
		z.Errorf("the next holder acquired after %v, want %v to %v", got, delay, delay+slack)
	}
}

func TestInterruptedWorkKeepsTheLockForTheDelay(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		waiter := make(chan *fixture.Waiter)
		time.AfterFunc(10*time.Millisecond, func() { waiter <- z.StartAcquire(z.Other.Lock) })
		at := interrupt(z, z.Ctx(), z.Lock)
		z.WantWithin(0, "the return of Do", at)
		wantAcquiredAfter(z, <-waiter, at, lockDelay, time.Millisecond)
	})
}

func TestALocalWaiterGetsNoHandoffAfterInterruptedWork(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var w *fixture.Waiter
		lock := z.DistantClient(time.Millisecond).RLock("orders") // a round trip opens the handoff window
		z.MustUnlock(z.MustLock(lock))                            // a first release waits for HELLO
		err := lock.Do(z.Ctx(), func(context.Context) error {
			w = z.StartAcquire(lock.Lock)
			time.Sleep(100 * time.Microsecond)
			return context.Canceled
		}, holdfast.WithLockDelay(time.Second))
		z.WantError("Do", err, context.Canceled)
		wantAcquiredAfter(z, w, time.Now(), time.Second-time.Millisecond, expiry)
	})
}

func TestTheDelayEndsOnTimeIfTheProcessExits(t *testing.T) {
	t.Parallel()
	for name, open := range fixture.ExclusiveLocks {
		if name == "polling" {
			continue
		}
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			client, crash := z.CrashableClient()
			waiter := make(chan *fixture.Waiter)
			time.AfterFunc(10*time.Millisecond, func() { waiter <- z.StartAcquire(open(z.Client, "orders").Lock) })
			at := interrupt(z, z.Ctx(), open(client, "orders"))
			crash()
			wantAcquiredAfter(z, <-waiter, at, lockDelay, expiry)
		})
	}
}

func TestCloseAwaitsTheEndOfOnlyAShortDelay(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]time.Duration{lockDelay: lockDelay, time.Minute: 0} {
		redistest.RunVirtual(t, delay.String(), func(t *testing.T) {
			var log fixture.Log
			z := fixture.New(t, holdfast.WithLogger(log.Logger()))
			_ = z.Lock.Do(z.Ctx(), func(context.Context) error { return context.Canceled }, holdfast.WithLockDelay(delay))
			start := time.Now()
			z.WantError("Close", z.Client.Close(), nil)
			if took := time.Since(start); took < want-expiry || took > want+expiry {
				t.Errorf("Close took %v, want %v", took, want)
			}
			if text := log.Text(t); text != "" {
				t.Errorf("got the log %s, want none", text)
			}
		})
	}
}

func TestWorkThatCloseInterruptsHasTheDelay(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		if strings.Contains(z.Name(), "quorum") {
			return // the hold survives with its other clients
		}
		err := z.Lock.Do(z.Ctx(), func(ctx context.Context) error {
			time.Sleep(50 * time.Millisecond)
			_ = z.Client.Close()
			return ctx.Err()
		})
		z.WantError("Do", err, context.Canceled)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), lockDelay, 2*expiry)
	})
}

func TestTheEndOfTheDelayIsPublished(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		at := interrupt(z, z.Ctx(), z.Lock)
		time.Sleep(lockDelay - time.Millisecond)
		subscription := z.Dial(z.Server.Addr()).Subscribe(z.Ctx(), keys.Channel("orders"))
		defer subscription.Close()
		_, err := subscription.ReceiveMessage(z.Ctx())
		z.WantError("the message", err, nil)
		z.WantWithin(lockDelay, "the message", at)
	})
}

func TestOnlyInterruptedWorkHasADelay(t *testing.T) {
	t.Parallel()
	type call struct {
		ctx    context.Context
		cancel func()
	}
	for name, row := range map[string]struct {
		work  func(call) error
		opts  []holdfast.AcquireOption
		delay time.Duration
	}{
		"success":                      {work: func(call) error { return nil }},
		"an error":                     {work: func(call) error { return errDriver }},
		"success after a cancellation": {work: func(c call) error { c.cancel(); return nil }},
		"success after a late cancellation": {delay: longDelay, work: func(c call) error {
			c.cancel()
			<-c.ctx.Done()
			return nil
		}},
		"a panic":                      {work: func(call) error { panic(errDriver) }},
		"a panic after a cancellation": {work: func(c call) error { c.cancel(); panic(errDriver) }, delay: lockDelay},
		"its own timeout":              {work: func(call) error { return fmt.Errorf("commit: %w", context.DeadlineExceeded) }, delay: lockDelay},
		"its own cancellation":         {work: func(call) error { return context.Canceled }, delay: lockDelay},
		"a connection's deadline": {delay: longDelay, work: func(c call) error {
			deadline, _ := c.ctx.Deadline()
			time.Sleep(time.Until(deadline))
			return errDriver
		}},
		"a delay of 0": {work: func(call) error { return context.Canceled }, opts: []holdfast.AcquireOption{holdfast.WithLockDelay(0)}},
		"a delay beyond the lease": {
			work: func(call) error { return context.Canceled }, delay: 2 * time.Second,
			opts: []holdfast.AcquireOption{holdfast.WithLockDelay(2 * time.Second), holdfast.WithLease(time.Second)},
		},
		"a longer minimum hold time": {
			work: func(call) error { return context.Canceled }, delay: 2*time.Second - time.Millisecond,
			opts: []holdfast.AcquireOption{holdfast.WithMinHold(2 * time.Second)},
		},
		"detached work that fails after a cancellation": {
			work: func(c call) error { c.cancel(); return errDriver }, opts: []holdfast.AcquireOption{holdfast.WithDetachedWork()},
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			ctx, cancel := context.WithCancel(z.Ctx())
			defer cancel()
			func() {
				defer func() { _ = recover() }()
				_ = z.Lock.Do(lateTimer{ctx, time.Now().Add(2 * time.Second)}, func(ctx context.Context) error {
					time.Sleep(time.Millisecond)
					return row.work(call{ctx, cancel})
				}, row.opts...)
			}()
			wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), row.delay, expiry)
		})
	}
}

// A lateTimer is a context whose deadline passes before it is canceled.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

func TestUnlockReadersAndSemaphoresHaveNoDelay(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Client.ReadWriteLock("orders").ReadLock())
		z.AwaitFree(0)

		ctx, cancel := context.WithCancel(z.Ctx())
		h := z.MustLock(z.Lock)
		held := h.Context(ctx)
		cancel()
		z.WantError("Unlock", h.Unlock(held), nil)
		z.AwaitFree(0)

		gpus := z.Client.Semaphore("gpus", holdfast.WithInitialPermits(1))
		for range 2 {
			err := gpus.Do(z.Ctx(), 1, func(context.Context) error { return context.Canceled }, holdfast.WithWait(0))
			z.WantError("the semaphore's Do", err, context.Canceled)
		}
	})
}

func TestAMultiLockDelaysOnlyItsExclusiveMembers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Client.MultiLock(z.Lock, z.Client.ReadWriteLock("prices").ReadLock()))
		if orders, prices := z.Exists("orders"), z.Exists("prices"); !orders || prices {
			z.Errorf("got the plain lock %t and the read lock %t, want only the first", orders, prices)
		}
	})
}

func TestAnOuterHoldKeepsTheDelayOfANestedCall(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		at := interrupt(z, h.Context(z.Ctx()), z.Lock)
		time.Sleep(100 * time.Millisecond)
		z.MustUnlock(h)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), at, lockDelay, time.Millisecond)
	})
}

// The reader relies on the TTL of the hash, which the delay would otherwise shorten.
func TestTheDelayOfAWriterKeepsItsOwnReader(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		var reader holdfast.Hold
		err := z.Write.Do(z.Ctx(), func(ctx context.Context) (err error) {
			reader, err = z.Read.Lock(ctx)
			time.Sleep(time.Millisecond)
			return errors.Join(err, context.Canceled)
		})
		z.WantError("Do", err, context.Canceled)
		if got := z.TTL(); got < 29*time.Second {
			z.Errorf("got a TTL of %v, want the reader's lease", got)
		}
		wantAcquiredAfter(z.Env, z.StartAcquire(z.OtherRead.Lock), time.Now(), lockDelay, time.Millisecond)
		_, err = z.OtherWrite.TryLock(z.Ctx(), 2*time.Second, 0)
		z.WantError("a writer", err, holdfast.ErrNotAcquired)
		z.MustUnlock(reader)
		z.AwaitFree(0)
	})
}

func TestTheDelayIsKeptIfTheReleaseIsRetried(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		var at time.Time
		err := z.Lock.Do(z.Ctx(), func(context.Context) error {
			time.Sleep(time.Millisecond)
			z.InjectFault(d)
			at = time.Now()
			return context.Canceled
		})
		z.WantError("Do", err, context.Canceled)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), at, lockDelay, expiry)
	})
}

func TestACallThatWaitedForLongerThanItWorkedHasAShortDelay(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Other)
		time.AfterFunc(time.Second, func() { _ = h.Unlock(z.Ctx()) })
		at := interrupt(z, z.Ctx(), z.Lock)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), at, 100*time.Millisecond, time.Millisecond)
	})
}

// All delays have the same placeholder. The first is ended early, so its release meets the second.
func TestALateReleaseOfADelayLeavesTheNextOne(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		interrupt(z, z.Ctx(), z.Lock)
		_, err := z.Other.ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
		at := interrupt(z, z.Ctx(), z.Other, holdfast.WithLockDelay(longDelay), holdfast.WithWait(0))
		wantAcquiredAfter(z, z.StartAcquire(z.Lock.Lock), at, longDelay, expiry)
	})
}

func TestAStoppedLeaderHasTheLongDelay(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		ctx, cancel := context.WithCancel(z.Ctx())
		z.WantError("Lead", holdfast.Lead(ctx, z.Lock, func(ctx context.Context, _ holdfast.Hold) error {
			cancel()
			z.WantError("the leader's context", ctx.Err(), context.Canceled)
			return nil
		}), nil)
		wantAcquiredAfter(z, z.StartAcquire(z.Other.Lock), time.Now(), longDelay-time.Millisecond, expiry)
	})
}

func TestDetachedWorkIsCanceledOnlyByALoss(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		type key struct{}
		ctx, cancel := context.WithTimeout(context.WithValue(z.Ctx(), key{}, 1), time.Second)
		defer cancel()
		var held context.Context
		err := z.Lock.Do(ctx, func(ctx context.Context) error {
			held = ctx
			time.Sleep(2 * time.Second)
			if _, limited := ctx.Deadline(); limited || ctx.Value(key{}) != 1 {
				z.Error("got a deadline or no value, want only the values of the caller's context")
			}
			return ctx.Err()
		}, holdfast.WithDetachedWork())
		z.WantError("work that outlasts its caller", err, nil)
		z.WantError("its context after Do", context.Cause(held), holdfast.ErrUnlocked)

		err = z.Lock.Do(z.Ctx(), awaitLoss(z, z.Other), holdfast.WithDetachedWork())
		z.WantError("work whose lock is lost", err, holdfast.ErrLost)

		h := z.MustLock(z.Other)
		defer z.MustUnlock(h)
		ctx, cancel = context.WithTimeout(z.Ctx(), time.Second)
		defer cancel()
		err = z.Lock.Do(ctx, awaitLoss(z, z.Other), holdfast.WithDetachedWork())
		z.WantError("the wait", err, context.DeadlineExceeded)
	})
}

// awaitLoss returns work that force-unlocks l and returns the cause of its own cancellation.
func awaitLoss(z *fixture.Env, l holdfast.Lock) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := l.ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
		return context.Cause(ctx)
	}
}

func TestTheLossOfAnEnclosingHoldCancelsDetachedWork(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		var inner error
		err := z.Lock.Do(z.Context(), func(ctx context.Context) error {
			return z.Client.RLock("stock").Do(ctx, func(ctx context.Context) error {
				inner = z.Client.RLock("mail").Do(ctx, awaitLoss(z, z.Other), holdfast.WithDetachedWork())
				return nil
			}, holdfast.WithDetachedWork())
		})
		z.WantError("the outer call", err, holdfast.ErrLost)
		z.WantError("the detached work", inner, holdfast.ErrLost)
	})
}

func TestTheUnlockOfAnEnclosingHoldDoesNotCancelDetachedWork(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		err := z.Client.RLock("stock").Do(h.Context(z.Ctx()), func(ctx context.Context) error {
			z.MustUnlock(h)
			return ctx.Err()
		}, holdfast.WithDetachedWork())
		z.WantError("Do", err, nil)
	})
}

func TestOptionsForTheWorkAreRefusedWhereTheyCannotApply(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		noWork, delay := func(context.Context) error { return nil }, holdfast.WithLockDelay(time.Second)
		_, lockErr := z.Lock.Lock(z.Ctx(), holdfast.WithDetachedWork())
		for name, err := range map[string]error{
			"Lock":        lockErr,
			"a read lock": z.Client.ReadWriteLock("orders").ReadLock().Do(z.Ctx(), noWork, delay),
			"a semaphore": z.Client.Semaphore("orders", holdfast.WithInitialPermits(1)).Do(z.Ctx(), 1, noWork, delay),
		} {
			if err == nil || z.Exists("orders") {
				z.Errorf("%s: got %v, want an error and no key", name, err)
			}
		}
		z.WantError("a negative delay", z.Lock.Do(z.Ctx(), noWork, holdfast.WithLockDelay(-1)), holdfast.ErrInvalidDuration)
	})
}
