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

// A heldMulti is a multi lock of two members, of which the caller holds the first or both.
type heldMulti struct {
	*fixture.Env
	members [2]holdfast.Lock
	both    holdfast.Lock
	outer   context.Context
}

func inHeldMulti(t *testing.T, holdsBoth bool, test func(heldMulti)) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		m := heldMulti{Env: z, members: [2]holdfast.Lock{z.Lock, z.Client.RLock("stock")}}
		m.both = z.Client.MultiLock(m.members[:]...)
		held := z.Lock
		if holdsBoth {
			held = m.both
		}
		m.outer = z.MustLock(held).Context(z.Context())
		test(m)
	})
}

func forEachHeldMulti(t *testing.T, test func(heldMulti)) {
	t.Run("one member", func(t *testing.T) { inHeldMulti(t, false, test) })
	t.Run("both members", func(t *testing.T) { inHeldMulti(t, true, test) })
}

func workFor(d time.Duration) func(context.Context) error {
	return func(context.Context) error { time.Sleep(d); return nil }
}

// nest runs work under both members, starting with the given one.
func (m heldMulti) nest(ctx context.Context, first int, work func(context.Context) error) error {
	return m.members[first].Do(ctx, func(ctx context.Context) error {
		time.Sleep(5 * time.Millisecond)
		return m.members[1-first].Do(ctx, work)
	})
}

// keepBusy runs n workers that repeat call, until stop is called.
func (m heldMulti) keepBusy(n int, call func(ctx context.Context, worker int) error) (stop func()) {
	ctx, cancel := context.WithCancel(m.outer)
	var workers sync.WaitGroup
	for i := range n {
		workers.Go(func() {
			for call(ctx, i) == nil {
			}
		})
	}
	time.Sleep(time.Second)
	return func() { cancel(); workers.Wait() }
}

func TestAReentrantMultiLockDoesNotDeadlockWithNestedLocks(t *testing.T) {
	forEachHeldMulti(t, func(m heldMulti) {
		var a account
		start := time.Now()
		for first := range m.members {
			inParallel(m.Env, 24, func(i int) error {
				if time.Sleep(time.Duration(i) * time.Millisecond); i%6 == 1 {
					return m.both.Do(m.outer, a.deposit, holdfast.WithWait(time.Minute))
				}
				return m.nest(m.outer, first, a.deposit)
			})
		}
		a.want(m.Env, 48)
		m.WantWithin(2*time.Second, "the calls", start)
	})
}

// The members are never free together, and the queue at the first one takes 2 s.
func TestAReentrantMultiLockDoesNotStarve(t *testing.T) {
	forEachHeldMulti(t, func(m heldMulti) {
		defer m.keepBusy(22, func(ctx context.Context, worker int) error {
			return m.members[worker/20].Do(ctx, workFor(time.Duration(90+worker)*time.Millisecond))
		})()
		m.WantError("the multi lock", m.both.Do(m.outer, workFor(0), holdfast.WithWait(20*time.Second)), nil)
	})
}

func TestManyReentrantMultiLocksAreServedAmongNestedLocks(t *testing.T) {
	inHeldMulti(t, true, func(m heldMulti) {
		defer m.keepBusy(4, func(ctx context.Context, _ int) error { return m.nest(ctx, 1, workFor(80*time.Millisecond)) })()
		inParallel(m.Env, 10, func(int) error { return m.both.Do(m.outer, workFor(0), holdfast.WithWait(10*time.Second)) })
	})
}

func TestAWaitingMultiLockLeavesAnIdleMemberToOtherGoroutines(t *testing.T) {
	forEachHeldMulti(t, func(m heldMulti) {
		inParallel(m.Env, 3, func(i int) (err error) {
			switch time.Sleep(time.Duration(i) * time.Second); i {
			case 0:
				return m.members[1].Do(m.outer, workFor(20*time.Second))
			case 1:
				return m.both.Do(m.outer, workFor(0))
			}
			for i := 0; i < 15 && err == nil; i++ {
				err = m.members[0].Do(m.outer, workFor(0), holdfast.WithWait(100*time.Millisecond))
				time.Sleep(time.Second)
			}
			return err
		})
	})
}

// A goroutine that has its turn waits for the second member, so keeping that member never helps.
func TestAReentrantMultiLockIsServedAmongGoroutinesThatNestAContendedMember(t *testing.T) {
	inHeldMulti(t, false, func(m heldMulti) {
		elsewhere := m.DirectClient().RLock("stock")
		defer m.keepBusy(4, func(ctx context.Context, worker int) error {
			if worker%2 == 0 {
				return errors.Join(elsewhere.Do(m.Context(), workFor(90*time.Millisecond)), ctx.Err())
			}
			return m.nest(ctx, 0, workFor(80*time.Millisecond))
		})()
		m.WantError("the multi lock", m.both.Do(m.outer, workFor(0), holdfast.WithWait(5*time.Second)), nil)
	})
}

func TestALongWaitForItsTurnDoesNotMakeAMultiLockKeepAMemberForLong(t *testing.T) {
	inHeldMulti(t, false, func(m heldMulti) {
		inParallel(m.Env, 4, func(i int) error {
			switch time.Sleep(time.Duration(i) * time.Second); i {
			case 0:
				return m.members[0].Do(m.outer, workFor(20*time.Second))
			case 1:
				return m.both.Do(m.outer, workFor(0))
			case 2:
				return m.members[1].Do(m.Context(), workFor(19*time.Second))
			}
			return m.members[0].Do(m.outer, func(ctx context.Context) error {
				time.Sleep(2 * time.Second) // the multi lock gets the second member meanwhile
				return m.members[1].Do(ctx, workFor(0), holdfast.WithWait(2*time.Second))
			})
		})
	})
}

func TestALongWaitForAMemberDoesNotMakeAMultiLockKeepItFromOtherClients(t *testing.T) {
	inHeldMulti(t, false, func(m heldMulti) {
		elsewhere := m.DirectClient().RLock("stock")
		inParallel(m.Env, 4, func(i int) error {
			switch time.Sleep(time.Duration(i) * time.Second); i {
			case 0:
				return elsewhere.Do(m.Context(), workFor(10*time.Second))
			case 1:
				return m.both.Do(m.outer, workFor(0))
			case 2:
				return m.members[0].Do(m.outer, workFor(20*time.Second))
			}
			time.Sleep(7*time.Second + 100*time.Millisecond) // the multi lock has got the member
			return elsewhere.Do(m.Context(), workFor(0), holdfast.WithWait(500*time.Millisecond))
		})
	})
}

func TestReentrantMultiLocksAreServedAmongSlowWork(t *testing.T) {
	inHeldMulti(t, false, func(m heldMulti) {
		defer m.keepBusy(2, func(ctx context.Context, worker int) error {
			return m.members[1-worker].Do(ctx, workFor(time.Duration(1500+166*worker)*time.Millisecond))
		})()
		inParallel(m.Env, 3, func(int) (err error) {
			for range 10 {
				err = errors.Join(err, m.both.Do(m.outer, workFor(500*time.Millisecond), holdfast.WithWait(15*time.Second)))
				time.Sleep(1500 * time.Millisecond)
			}
			return err
		})
	})
}

func TestATurnThatAMultiLockKeepsIsNotReportedAsAnOutage(t *testing.T) {
	forEachHeldMulti(t, func(m heldMulti) {
		defer m.keepBusy(4, func(ctx context.Context, worker int) error {
			return m.members[worker%2].Do(ctx, workFor(time.Duration(500+43*worker)*time.Millisecond))
		})()
		w := fixture.StartWaiter(m.outer, m.both, holdfast.WithWait(30*time.Second))
		defer m.AwaitAndUnlock(30*time.Second, w)
		for range 100 {
			err := m.members[0].Do(m.outer, workFor(0), holdfast.WithWait(100*time.Millisecond))
			if errors.Is(err, holdfast.ErrUnavailable) {
				m.Fatalf("got %v, want %v", err, holdfast.ErrNotAcquired)
			}
		}
	})
}

// The holder of the second member waits for its turn at the first, so keeping that turn never helps.
func TestAReentrantMultiLockIsServedAmongGoroutinesThatNestInReverse(t *testing.T) {
	inHeldMulti(t, false, func(m heldMulti) {
		defer m.keepBusy(4, func(ctx context.Context, worker int) error {
			if worker%2 == 0 {
				return m.members[0].Do(ctx, workFor(90*time.Millisecond))
			}
			return m.nest(ctx, 1, workFor(80*time.Millisecond))
		})()
		m.WantError("the multi lock", m.both.Do(m.outer, workFor(0), holdfast.WithWait(5*time.Second)), nil)
	})
}

// Only keeping the second member's turn helps, and a multi lock must do so although another waits.
func TestOverlappingMultiLocksAreServedAmongGoroutinesThatNestInReverse(t *testing.T) {
	inHeldMulti(t, true, func(m heldMulti) {
		third := m.Client.RLock("users")
		m.outer = m.MustLock(third).Context(m.outer)
		defer m.keepBusy(4, func(ctx context.Context, worker int) error {
			if worker%2 == 0 {
				return m.members[0].Do(ctx, workFor(90*time.Millisecond))
			}
			return m.nest(ctx, 1, workFor(80*time.Millisecond))
		})()
		multis := []holdfast.Lock{m.both, m.Client.MultiLock(m.members[0], m.members[1], third)}
		inParallel(m.Env, 2, func(i int) error { return multis[i].Do(m.outer, workFor(0), holdfast.WithWait(20*time.Second)) })
	})
}

func TestReentriesOfAQuorumLockMayListItsMembersInAnyOrder(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		x, y := z.DirectClient().RLock("orders-b"), z.DirectClient().RLock("orders-c")
		quorums := []holdfast.Lock{z.Client.RedLock(z.Lock, x, y), z.Client.RedLock(y, x, z.Lock)}
		outer := z.MustLock(quorums[0]).Context(z.Ctx())
		var a account
		inParallel(z, 20, func(i int) error { return quorums[i%2].Do(outer, a.deposit, holdfast.WithWait(time.Second)) })
		a.want(z, 20)
	})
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
