package holds

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// reentrantCalls are the ways to run work under a lock.
var reentrantCalls = []func(context.Context, holdfast.Lock, func(context.Context) error) error{
	func(ctx context.Context, l holdfast.Lock, work func(context.Context) error) error {
		return l.Do(ctx, work)
	},
	func(ctx context.Context, l holdfast.Lock, work func(context.Context) error) error {
		h, err := l.TryLock(ctx, time.Minute, 0)
		if err != nil {
			return err
		}
		return errors.Join(work(ctx), h.Unlock(ctx)) // without the new hold's context
	},
}

// inParallel runs n calls concurrently, and fails the test if one fails.
func inParallel(z *fixture.Env, n int, call func(i int) error) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { z.WantError("a concurrent call", call(i), nil) })
	}
	calls.Wait()
}

// An account loses updates unless its deposits are serial.
type account struct{ balance atomic.Int64 }

func (a *account) deposit(context.Context) error {
	balance := a.balance.Load()
	time.Sleep(5 * time.Millisecond)
	a.balance.Store(balance + 1)
	return nil
}

func (a *account) want(z *fixture.Env, balance int64) {
	z.Helper()
	if got := a.balance.Load(); got != balance {
		z.Errorf("got a balance of %d, want %d", got, balance)
	}
}

func TestGoroutinesThatReenterOneHoldTakeTurns(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		var a account
		z.WantError("Do", z.Lock.Do(z.Ctx(), func(ctx context.Context) error {
			inParallel(z, 20, func(i int) error {
				return reentrantCalls[i%2](ctx, z.Lock, func(ctx context.Context) error {
					return reentrantCalls[i/2%2](ctx, z.Lock, a.deposit) // a helper that locks too
				})
			})
			return nil
		}), nil)
		a.want(z, 20)
		z.AwaitFree(0)
	})
}

func TestGoroutinesOfAReentrantCallAreNestedInIt(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		var a account
		h := z.MustLock(z.Lock)
		defer z.MustUnlock(h)
		inParallel(z, 4, func(int) error {
			return z.Lock.Do(h.Context(z.Ctx()), func(ctx context.Context) error {
				inParallel(z, 4, func(int) error { return z.Lock.Do(ctx, a.deposit) })
				return a.deposit(ctx)
			})
		})
		a.want(z, 20)
	})
}

func TestAGoroutineThatOutlivesItsReentrantCallStillExcludesOthers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock).Context(z.Ctx())
		var child *fixture.Waiter
		z.WantError("Do", z.Lock.Do(outer, func(ctx context.Context) error {
			child = fixture.StartWaiter(ctx, z.Lock)
			<-child.Done
			return child.Err
		}), nil)
		_, err := z.Lock.TryLock(outer, time.Second, 0)
		z.WantError("a reentry meanwhile", err, holdfast.ErrNotAcquired)
		z.MustUnlock(child.Hold)
		_, err = z.Lock.TryLock(outer, 0, 0)
		z.WantError("a reentry afterwards", err, nil)
	})
}

// reenterElsewhere returns the context of a hold that another goroutine has reentered.
func reenterElsewhere(z *fixture.Env) (outer context.Context, inner holdfast.Hold) {
	outer = z.MustLock(z.Lock).Context(z.Context())
	w := fixture.StartWaiter(outer, z.Lock)
	<-w.Done
	z.WantError("the first reentry", w.Err, nil)
	return outer, w.Hold
}

func TestAReentryWaitsForItsTurnWithinItsWait(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		outer, inner := reenterElsewhere(z)
		for _, wait := range []time.Duration{0, 10 * time.Millisecond, time.Second} {
			start := time.Now()
			_, err := z.Lock.TryLock(outer, wait, 0)
			fixture.WantOutcome(z, "TryLock", err, fixture.Outcome{NotAcquired: true})
			if got := time.Since(start); got != wait {
				z.Errorf("TryLock returned after %v, want %v", got, wait)
			}
		}
		limited, cancel := context.WithTimeout(outer, time.Second)
		defer cancel()
		_, err := z.Lock.Lock(limited)
		fixture.WantOutcome(z, "Lock", err, fixture.Outcome{NotAcquired: true, DeadlineExceeded: true})

		w := fixture.StartWaiter(outer, z.Lock)
		time.Sleep(time.Second)
		z.MustUnlock(inner)
		wantAcquiredAfter(z, w, time.Now(), 0, time.Millisecond)
	})
}

func TestReentriesThatWaitBehindEachOtherReportAnOutage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock).Context(z.Context())
		z.Proxy.BlackHole(true)
		inParallel(z, 5, func(int) error {
			_, err := z.Lock.TryLock(outer, time.Second, 0)
			fixture.WantOutcome(z, "TryLock", err, fixture.Outcome{Unavailable: true})
			return nil
		})
	})
}

func TestALossOrCloseEndsTheWaitOfAReentry(t *testing.T) {
	for name, want := range map[string]error{"loss": holdfast.ErrLost, "close": holdfast.ErrClosed} {
		t.Run(name, func(t *testing.T) {
			forEachExclusiveLock(t, func(z *fixture.Env) {
				outer, _ := reenterElsewhere(z)
				waiters := []*fixture.Waiter{fixture.StartWaiter(outer, z.Lock), fixture.StartWaiter(context.WithoutCancel(outer), z.Lock)}
				time.Sleep(3 * time.Second)
				if name == "close" {
					_ = z.Client.Close()
				} else {
					_, _ = z.Other.ForceUnlock(z.Ctx())
				}
				for _, w := range waiters {
					z.Await(fixture.Timeout, "the reentry has returned", w.Done)
					z.WantError("the reentry", w.Err, want)
				}
			})
		})
	}
}

func TestTheNextReentryWaitsForTheDelayOfInterruptedWork(t *testing.T) {
	forEachExclusiveLock(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock).Context(z.Ctx())
		at := interrupt(z, outer, z.Lock)
		wantAcquiredAfter(z, fixture.StartWaiter(outer, z.Lock), at, lockDelay, time.Millisecond)
	})
}

func TestGoroutinesShareAReadHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Lock = z.Client.ReadWriteLock("orders").ReadLock()
		outer, _ := reenterElsewhere(z)
		_, err := z.Lock.TryLock(outer, 0, 0)
		z.WantError("a concurrent read", err, nil)
	})
}

// The goroutines nest the members in both orders, and the caller holds one or both of them.
func TestAReentrantMultiLockDoesNotDeadlockWithNestedLocks(t *testing.T) {
	for _, holdsBoth := range []bool{false, true} {
		t.Run(map[bool]string{false: "one member", true: "both members"}[holdsBoth], func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				members := [2]holdfast.Lock{z.Lock, z.Client.RLock("stock")}
				both, held := z.Client.MultiLock(members[:]...), z.Lock
				if holdsBoth {
					held = both
				}
				outer := z.MustLock(held).Context(z.Ctx())
				var a account
				for first := range members {
					inParallel(z, 10, func(i int) error {
						if time.Sleep(time.Duration(i) * time.Millisecond); i%2 == 1 {
							return both.Do(outer, a.deposit)
						}
						return members[first].Do(outer, func(ctx context.Context) error {
							time.Sleep(5 * time.Millisecond)
							return members[1-first].Do(ctx, a.deposit)
						})
					})
				}
				a.want(z, 20)
			})
		})
	}
}

// Two workers keep each member busy, so the members are never free together.
func TestAReentrantMultiLockDoesNotStarve(t *testing.T) {
	for name, holdsBoth := range map[string]bool{"one member": false, "both members": true} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				members := []holdfast.Lock{z.Lock, z.Client.RLock("stock")}
				both, held := z.Client.MultiLock(members...), z.Lock
				if holdsBoth {
					held = both
				}
				outer, stop := context.WithCancel(z.MustLock(held).Context(z.Context()))
				var workers sync.WaitGroup
				defer workers.Wait()
				defer stop()
				for i := range 4 {
					work := func(context.Context) error { time.Sleep(time.Duration(70+13*i) * time.Millisecond); return nil }
					workers.Go(func() {
						for members[i%2].Do(outer, work) == nil {
						}
					})
				}
				time.Sleep(time.Second)
				z.WantError("the multi lock", both.Do(outer, new(account).deposit, holdfast.WithWait(3*time.Second)), nil)
			})
		})
	}
}

func TestReentriesOfAQuorumLockTakeTurnsAfterAllMembersWereReplaced(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Lock = exclusiveLocks()["quorum"](z, z.Client)
		outer, inner := reenterElsewhere(z)
		for _, member := range []string{"orders", "orders-b", "orders-c"} {
			z.Exec("DEL", member)
			time.Sleep(25 * time.Second)
		}
		z.WantError("the reentrant hold", inner.Err(), nil)
		_, err := z.Lock.TryLock(outer, 0, 0)
		z.WantError("another reentry", err, holdfast.ErrNotAcquired)
	})
}
