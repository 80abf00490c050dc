package fairlock

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A step is one of the commands that a caller of a fair lock sends.
type step int

const (
	stepFirstAttempt step = iota // acquires a free lock, or joins the queue
	stepRenewEntry               // renews the queue entry
	stepLaterAttempt             // acquires the lock for a queued waiter
	stepRelease                  // releases the last hold, or leaves the queue
)

// stepOf returns the step that a command performs, if it runs a single operation. The
// arguments of such an EVALSHA are the hash, the number of keys, the keys, the script's ARGV
// (see fairlock/acquire.lua), any check, and the name of the operation.
func stepOf(c faultproxy.Command) (s step, ok bool) {
	if c.Name != "EVALSHA" || len(c.Args) < 6 {
		return 0, false
	}
	keyCount, _ := strconv.Atoi(c.Args[1])
	switch argv := c.Args[2+keyCount:]; c.Args[len(c.Args)-1] {
	case "fairlock.release":
		return stepRelease, true
	case "fairlock.acquire":
		switch {
		case argv[6] == "1": // only renew the entry
			return stepRenewEntry, true
		case argv[5] == "0": // there was no previous reply
			return stepFirstAttempt, true
		default:
			return stepLaterAttempt, true
		}
	}
	return 0, false
}

// injectFaultAt applies d to the next command that performs step s. The result reports
// whether that has happened. The test fails if it never does.
func (z *fairEnv) injectFaultAt(s step, d faultproxy.Decision) (injected *atomic.Bool) {
	injected = new(atomic.Bool)
	z.Cleanup(func() {
		if !injected.Load() {
			z.Error("injected faults: got none, want one")
		}
	})
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if at, ok := stepOf(c); ok && at == s && injected.CompareAndSwap(false, true) {
			return d
		}
		return faultproxy.Pass
	})
	return injected
}

// forEachLoss runs test for each way to lose a command, and then checks that nothing is
// left in Redis.
func forEachLoss(t *testing.T, test func(z *fairEnv, d faultproxy.Decision)) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := newFairEnv(t)
			test(z, loss.Decision)
			z.awaitCleanup()
		})
	}
}

// The command that joins the queue is lost and sent again. The waiter has one entry, and
// acquires the lock before a later waiter.
func TestAWaiterWhoseFirstAttemptIsLostIsQueuedOnce(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		held := z.MustLock(z.Other)
		lost := z.injectFaultAt(stepFirstAttempt, d)
		w := z.startQueued(z.Ctx(), z.Lock)
		if !lost.Load() || len(z.queue()) != 1 {
			z.Errorf("the queue: got %v, want one entry", z.queue())
		}
		later := z.startQueued(z.Ctx(), z.Other)
		z.MustUnlock(held)
		z.Await(time.Second, "the first waiter has the lock", w.Done)
		z.wantWaiting(later)
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(time.Second, later)
	})
}

// The command that acquires a free lock is lost and sent again. The hold count is 1 even
// if both sends were executed, so one Unlock frees the lock.
func TestLockWithALostFirstAttemptAcquiresOnce(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		z.injectFaultAt(stepFirstAttempt, d)
		start := time.Now()
		h := z.MustLock(z.Lock)
		z.WantWithin(3*fixture.ReadTimeout, "Lock", start)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got %v, want no owner", z.Owners())
		}
	})
}

// The single attempt of TryLock is sent again if its first send is lost.
func TestTryLockWithALostSendAcquires(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		z.injectFaultAt(stepFirstAttempt, d)
		h, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		if err != nil {
			z.Fatalf("TryLock: %v", err)
		}
		z.MustUnlock(h)
		z.AwaitFree(time.Second)
	})
}

// Every send of the attempt is lost. TryLock returns an error other than ErrNotAcquired,
// and releases the lock in case a send has acquired it.
func TestAnUnansweredTryLockFailsAndIsRolledBack(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		z.InjectFaults("fairlock.acquire", d)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err)
		z.AwaitFree(time.Second)
	})
}

// The first send acquires the lock but its reply is lost, and Redis refuses the duplicate
// with NOREPLICAS. Once Redis accepts writes again, the client releases the lock instead
// of leaving it until its lease expires.
func TestALostGrantIsRolledBackIfItsDuplicateIsRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		var sends atomic.Int32
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if !c.Runs("fairlock.acquire") {
				return faultproxy.Pass
			}
			if sends.Add(1) == 1 {
				return faultproxy.ResetAfter
			}
			z.Server.Do(z.Context(), "CONFIG", "SET", "min-replicas-to-write", "1")
			return faultproxy.Pass
		})
		_, err := z.Lock.TryLock(z.Ctx(), 2*time.Second, 0) // long enough for a duplicate
		z.WantRefusal("TryLock", err, "NOREPLICAS")
		if !z.Exists("orders") {
			z.Fatal("after TryLock: got a free lock, want it acquired by the first send")
		}
		z.Server.Do(z.Context(), "CONFIG", "SET", "min-replicas-to-write", "0")
		z.AwaitFree(5 * time.Second)
	})
}

// One renewal of a queue entry is lost. The waiter is still the head after more than a
// waiter lease, and acquires the lock first.
func TestAWaiterKeepsItsPositionIfARenewalIsLost(t *testing.T) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := newFairEnv(t, holdfast.WithWaiterLease(2*waiterLease))
			held := z.MustLock(z.Other)
			lost := z.injectFaultAt(stepRenewEntry, loss.Decision)
			w := z.startQueued(z.Ctx(), z.Lock)
			head := z.queue()
			later := z.startQueued(z.Ctx(), z.Other)
			redistest.Eventually(z, fixture.Timeout, "a renewal is lost", lost.Load)
			time.Sleep(3 * waiterLease) // without a retry, the entry would have expired
			if got := z.queue(); len(got) != 2 || got[0] != head[0] {
				z.Errorf("the queue: got %v, want %s first", got, head[0])
			}
			z.MustUnlock(held)
			z.Await(time.Second, "the first waiter has the lock", w.Done)
			z.wantWaiting(later)
			z.AwaitAndUnlock(0, w)
			z.AwaitAndUnlock(time.Second, later)
			z.awaitCleanup()
		})
	}
}

// The attempt that the head makes after the release is lost. It still acquires the lock
// first, within three read timeouts.
func TestAWaiterKeepsItsTurnIfItsGrantIsLost(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		held := z.MustLock(z.Other)
		w := z.startQueued(z.Ctx(), z.Lock)
		later := z.startQueued(z.Ctx(), z.Other)
		z.injectFaultAt(stepLaterAttempt, d)
		released := time.Now()
		z.MustUnlock(held)
		z.Await(2*time.Second, "the first waiter has the lock", w.Done)
		z.WantWithin(3*fixture.ReadTimeout, "the first waiter's Lock", released)
		z.wantWaiting(later)
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(time.Second, later)
	})
}

// One send of the release is lost, before or after it executes. Unlock succeeds, and the
// waiter acquires within a second, without waiting for a renewal of its entry.
func TestUnlockWithALostReleaseStillWakesTheWaiter(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		h := z.MustLock(z.Lock)
		w := z.startQueued(z.Ctx(), z.Other)
		z.injectFaultAt(stepRelease, d)
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, w)
	})
}

// The command that removes a cancelled waiter's entry is lost. Lock still returns
// promptly, and the entry is removed in the background long before it would expire.
func TestACancelledWaiterLeavesTheQueueIfItsRemovalIsLost(t *testing.T) {
	forEachLoss(t, func(z *fairEnv, d faultproxy.Decision) {
		held := z.MustLock(z.Other)
		ctx, cancel := context.WithCancel(z.Ctx())
		w := z.startQueued(ctx, z.Lock)
		later := z.startQueued(z.Ctx(), z.Other)
		z.injectFaultAt(stepRelease, d)
		cancel()
		z.Await(fixture.CancelLatency, "the cancelled Lock returns", w.Done)
		z.WantError("Lock", w.Err, context.Canceled)
		z.awaitQueueLength(1500*time.Millisecond, 1)
		z.MustUnlock(held)
		z.AwaitAndUnlock(time.Second, later)
	})
}
