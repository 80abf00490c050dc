package fairlock

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A client with five queued waiters crashes. Their entries expire concurrently, so the
// waiter behind them does not wait for five leases.
func TestFiveDeadWaitersCostOneWaiterLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * waiterLease
		z := newFairEnv(t, holdfast.WithWaiterLease(lease))
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(5, lease)
		w := z.startQueued(z.Ctx(), z.Lock)
		crash()
		released := time.Now()
		z.MustUnlock(held)
		z.Await(2*lease, "the live waiter has the lock", w.Done)
		t.Logf("the live waiter acquired %v after the release", w.At.Sub(released).Round(time.Millisecond))
		z.AwaitAndUnlock(0, w)
		z.awaitCleanup()
	})
}

// One or three waiters at the front of the queue crash. The lock stays idle until the
// last of their entries expires, and the next waiter acquires it at that instant.
func TestACrashedHeadCostsItsWaiterLease(t *testing.T) {
	for _, crashed := range []int{1, 3} {
		fixture.InBubble(t, func(v *fixture.Bubble) {
			h := mustLockFair(v, v.NewLink())
			var dead []*bubbleWaiter
			for range crashed {
				dead = append(dead, enqueueOn(v, v.NewLink()))
				time.Sleep(1700 * time.Millisecond)
			}
			live := enqueue(v)
			time.Sleep(42 * time.Second)
			crash := time.Now()
			for _, w := range dead {
				w.link.DropScripts.Store(true)
			}
			unlock(v, h)
			last := crash
			for _, entry := range queuedOwners(v)[:crashed] {
				if expiry := entryExpiry(v, entry); expiry.After(last) {
					last = expiry
				}
			}
			<-live.done
			if late := live.at.Sub(last); late < 0 || late > 50*time.Millisecond {
				v.Errorf("%d crashed: got the lock %v after their entries expired, want 0 to 50ms", crashed, late)
			}
			if took := live.at.Sub(crash); took < 9*time.Second || took > 15*time.Second+50*time.Millisecond {
				v.Errorf("%d crashed: got the lock after %v, want the 9s to 15s that remained of the waiter lease", crashed, took)
			}
			unlock(v, live.hold)
			var recovered sync.WaitGroup
			for _, w := range dead {
				w.link.DropScripts.Store(false) // the waiter rejoins the queue
				recovered.Go(func() {
					<-w.done
					unlock(v, w.hold)
				})
			}
			recovered.Wait()
			wantNoKeys(v)
		})
	}
}

// Fifty waiters are queued behind a dead one, and the lock is free. Until the dead
// waiter's entry expires, they only renew their own entries, with at most three scripts a
// second in total. The first of them then acquires the lock.
func TestWaitersBehindADeadHeadDoNotPoll(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease, clients, waiters = 7 * time.Second, 3, 50
		z := newFairEnv(t)
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(1, lease)
		ctx, cancel := context.WithTimeout(context.Background(), 3*fixture.Timeout)
		defer cancel()
		var first *fixture.Waiter
		var rest sync.WaitGroup
		var locks []holdfast.Lock
		for range clients {
			locks = append(locks, z.DirectClient().FairLock("orders"))
		}
		for i := range waiters {
			w := fixture.StartWaiter(ctx, locks[i%clients])
			if i == 0 {
				first = w
			} else {
				rest.Go(func() { <-w.Done })
			}
			redistest.Eventually(z, fixture.Timeout, "the waiter is queued", func() bool { return len(z.queue()) == i+2 })
		}
		redistest.Eventually(z, fixture.Timeout, "all waiters have subscribed", func() bool { return z.subscribedChannels() == waiters+1 })
		crash()
		scripts, start := z.CommandCount("evalsha"), time.Now()
		z.MustUnlock(held)
		z.Await(lease+500*time.Millisecond, "the first live waiter has the lock", first.Done)
		took := time.Since(start)
		scripts = z.CommandCount("evalsha") - scripts
		// Each client renews the entries of all its waiters in one request, about every
		// 2.3 s. The release and the first live waiter's attempt add two more.
		if most := 3 * int(took.Seconds()); scripts > most {
			z.Errorf("in %v with %d waiters: got %d scripts, want at most %d", took, waiters, scripts, most)
		}
		t.Logf("in %v, %d waiters behind a dead one sent %d scripts", took.Round(time.Millisecond), waiters, scripts)
		cancel()
		rest.Wait()
		z.AwaitAndUnlock(0, first)
		z.awaitCleanup()
	})
}

// The process at the head of the queue is stopped with SIGSTOP, so its entry expires and
// the next waiter acquires the lock. After SIGCONT it queues behind a later waiter.
func TestASuspendedHeadIsSkippedAndRejoinsAtTheTail(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	z := newFairEnv(t)
	held := z.MustLock(z.Other)
	p := startFairProcess(t, z.Server.Addr(), 1, lease, 0)
	z.awaitQueueLength(fixture.Timeout, 1)
	w := z.startQueued(z.Ctx(), z.Lock)
	p.Signal(syscall.SIGSTOP)
	z.MustUnlock(held)
	z.Await(2*lease, "the next waiter has the lock", w.Done)
	if w.Err != nil {
		z.Fatal(w.Err)
	}
	last := z.startQueued(z.Ctx(), z.Other)
	p.Signal(syscall.SIGCONT)
	redistest.Eventually(z, fixture.Timeout, "the process has rejoined the queue", func() bool { return len(z.queue()) == 2 })
	z.MustUnlock(w.Hold)
	z.AwaitAndUnlock(time.Second, last)
	redistest.Eventually(z, fixture.Timeout, "the process has the lock", func() bool { return p.CountLines("got") == 1 })
	p.Signal(syscall.SIGKILL)
	<-p.Dead
	if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
		z.Error(err)
	}
	z.awaitCleanup()
}

// Redis publishes nothing when a lease expires, so the head of the queue must set a timer
// to the holder's TTL. It acquires within 500 ms after the lease ends, and not before.
func TestTheHeadAcquiresWhenADeadHoldersLeaseExpires(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := newFairEnv(t)
		start := time.Now()
		if _, err := z.Lock.TryLock(z.Ctx(), 0, lease); err != nil {
			z.Fatal(err)
		}
		z.Proxy.BlackHole(true) // the holder cannot release
		w := z.startQueued(z.Ctx(), z.Other)
		z.Await(lease+500*time.Millisecond, "the next waiter has the lock", w.Done)
		if took := w.At.Sub(start); took < lease-50*time.Millisecond || took > lease+500*time.Millisecond {
			z.Errorf("the waiter: got the lock after %v, want the lease of %v plus at most 500ms", took, lease)
		}
		z.AwaitAndUnlock(0, w)
		z.Proxy.BlackHole(false)
		z.awaitCleanup()
	})
}
