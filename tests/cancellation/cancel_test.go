package cancellation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A commandGate holds back single commands of z.Client: either the request or its reply,
// depending on the command's number.
type commandGate chan chan struct{}

func newCommandGate(z *fixture.Env) commandGate {
	gate := make(commandGate, 1)
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		select {
		case open := <-gate:
			if c.N%2 == 0 {
				return faultproxy.GateRequest(open)
			}
			return faultproxy.Gate(open)
		default:
			return faultproxy.Pass
		}
	})
	return gate
}

// holdNext holds the next command back until open is closed.
func (g commandGate) holdNext(open chan struct{}) { g <- open }

// disarm undoes holdNext if no command has been sent since.
func (g commandGate) disarm() {
	select {
	case <-g:
	default:
	}
}

// Calls are canceled after random delays, some while their request or its reply is held
// back. Each returns promptly, and whatever it acquired is rolled back.
func TestALockCallCanceledAtAnyInstantLeavesTheLockFree(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		gate := newCommandGate(z)
		for i, delay := range fixture.RandomDelays(300, 3*time.Millisecond) {
			open := make(chan struct{})
			if i%3 == 0 {
				gate.holdNext(open)
			}
			z.AcquireAndCancel(z.Lock, delay)
			close(open)
			gate.disarm()
		}
		z.Proxy.Decide(nil)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// Reentrant calls are canceled after random delays, some while a command is held back.
// Their rollbacks never end the outer hold, and its Unlock still frees the lock.
func TestAReentryCanceledAtAnyInstantKeepsTheOuterHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		gate := newCommandGate(z)
		for i, delay := range fixture.RandomDelays(100, 2*time.Millisecond) {
			open := make(chan struct{})
			if i%4 == 0 {
				gate.holdNext(open)
			}
			ctx, cancel := context.WithCancel(outer.Context(context.Background()))
			timer := time.AfterFunc(delay, cancel)
			inner, err := z.Lock.Lock(ctx)
			timer.Stop()
			cancel()
			close(open)
			if err == nil {
				z.WantError("inner Unlock", inner.Unlock(z.Ctx()), nil)
			} else if !errors.Is(err, context.Canceled) {
				z.Errorf("a canceled reentry: got %v, want context.Canceled", err)
			}
			z.WantError("the outer hold", outer.Err(), nil)
			gate.disarm()
		}
		z.Proxy.Decide(nil)
		if got := z.Owners(); len(got) != 1 || got[outer.Owner()] == "" {
			z.Errorf("in Redis: got %v, want only the outer owner", got)
		}
		z.MustUnlock(outer)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// The outer hold is unlocked while the request of a reentrant call is held back. Both
// calls return, and the delayed request does not take the lock again.
func TestAReentryThatArrivesAfterUnlockLeavesTheLockFree(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		gate := make(chan struct{})
		z.InjectFault(faultproxy.GateRequest(gate))
		w := fixture.StartWaiter(outer.Context(z.Ctx()), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "the reentry is held back", func() bool { return len(z.Proxy.Log()) > 0 })
		start := time.Now()
		z.WantError("Unlock", outer.Unlock(z.Ctx()), nil)
		z.WantWithin(3*time.Second, "Unlock", start)
		z.Await(3*time.Second, "the reentry returns", w.Done)
		if w.Err == nil { // a duplicate reentered before the release, so it holds the lock
			z.WantCount(w.Hold, "1")
			z.MustUnlock(w.Hold)
		}
		close(gate)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// Waiters for a busy lock are canceled after random delays. The holder's count stays 1,
// its Unlock leaves the lock free, and no subscription remains.
func TestCanceledWaitersLeaveTheHolderIntactAndUnsubscribe(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		var waiters sync.WaitGroup
		for _, delay := range fixture.RandomDelays(100, 300*time.Millisecond) {
			waiters.Go(func() { z.AcquireAndCancel(z.Lock, delay) })
		}
		waiters.Wait()
		z.WantCount(held, "1")
		z.MustUnlock(held)
		z.AwaitFree(time.Second)
		redistest.Eventually(z, 3*time.Second, "the client has unsubscribed", func() bool { return z.Subscribers() == 0 })
	})
}

// The calls return promptly although they get no reply. Once Redis responds again, none
// of their locks is held.
func TestCallsCanceledWhileRedisIsUnresponsiveLeaveNoKeys(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Proxy.BlackHole(true)
		var callers sync.WaitGroup
		for i, delay := range fixture.RandomDelays(50, 500*time.Millisecond) {
			callers.Go(func() { z.AcquireAndCancel(z.Client.RLock(fmt.Sprint("orders", i)), delay) })
		}
		callers.Wait()
		z.Proxy.BlackHole(false)
		redistest.Eventually(z, 3*time.Second, "no key is left", func() bool { return len(z.Server.LockKeys(z, "*")) == 0 })
	})
}

// Canceling the context of Lock does not end the hold. A deferred Unlock with that same
// context must still release it.
func TestUnlockWithACanceledContextReleasesTheLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		h, err := z.Lock.Lock(ctx)
		if err != nil {
			z.Fatal(err)
		}
		cancel()
		z.WantError("the hold", h.Err(), nil)
		z.WantError("Unlock", h.Unlock(ctx), nil)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got %v, want no key", z.Owners())
		}
	})
}

// Redis has granted the lock, but the caller is canceled before the reply arrives. Lock
// returns promptly, and the lock is free long before its lease expires.
func TestAGrantWhoseReplyArrivesAfterCancellationIsRolledBack(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]time.Duration{
		"the reply arrives immediately":            0,
		"the reply arrives after the read timeout": 2 * fixture.ReadTimeout,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			gate := make(chan struct{})
			z.InjectFault(faultproxy.Gate(gate))
			ctx, cancel := context.WithCancel(z.Ctx())
			w := fixture.StartWaiter(ctx, z.Lock)
			redistest.Eventually(z, fixture.Timeout, "the reply is held back", func() bool { return len(z.Proxy.Log()) > 0 })
			start := time.Now()
			cancel()
			z.Await(fixture.CancelLatency, "Lock returns", w.Done)
			z.WantError("Lock", w.Err, context.Canceled)
			time.AfterFunc(delay, func() { close(gate) })
			z.AwaitFree(time.Second)
			z.WantWithin(time.Second, "the rollback", start)
			z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
		})
	}
}

// The acquire is delayed until the call has returned and its rollback has found nothing
// to release. The client must keep repeating the rollback, which then frees the lock.
func TestAnAcquireThatExecutesAfterItsRollbackIsRolledBackAgain(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(z *fixture.Env) error{
		"the context times out": func(z *fixture.Env) error {
			ctx, cancel := context.WithTimeout(z.Ctx(), 50*time.Millisecond)
			defer cancel()
			_, err := z.Lock.Lock(ctx)
			return err
		},
		"the client times out": func(z *fixture.Env) error {
			_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
			return err
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			monitor := z.Server.Monitor(t)
			gate := make(chan struct{})
			z.InjectFaults("rlock.acquire", faultproxy.GateRequest(gate))
			z.WantRefusal(name, call(z))
			executions := func(command string) (n int) {
				for _, line := range monitor() {
					if line == command {
						n++
					}
				}
				return n
			}
			owner := ""
			redistest.Eventually(z, fixture.Timeout, "the rollback is executed", func() bool {
				owner = firstReleasedOwner(monitor())
				return owner != ""
			})
			release := fmt.Sprintf(`lua "HDEL" "orders" %q`, owner)
			redistest.Eventually(z, fixture.Timeout, "the rollback is repeated", func() bool { return executions(release) >= 2 })
			close(gate)
			acquire := fmt.Sprintf(`lua "HSET" "orders" %q "1"`, owner)
			redistest.Eventually(z, fixture.Timeout, "the acquire is executed", func() bool { return executions(acquire) >= 1 })
			z.AwaitFree(1500 * time.Millisecond)
		})
	}
}

// firstReleasedOwner returns the owner in the first release of "orders" among the lines
// of MONITOR, or "" if there is none.
func firstReleasedOwner(lines []string) string {
	for _, line := range lines {
		var owner string
		if n, _ := fmt.Sscanf(line, `lua "HDEL" "orders" %q`, &owner); n == 1 {
			return owner
		}
	}
	return ""
}
