package synchronizers

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A client is closed without unlocking, which to Redis looks like a crash. Another client
// acquires its two permits within one lease.
func TestADeadHoldersPermitsReturnAfterTheirLease(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		c := z.DirectClient(holdfast.WithWatchdogTimeout(fixture.ShortLease))
		z.MustUnlock(z.MustAcquireN(z.Other, 1)) // creates the semaphore
		z.MustAcquireN(z.Make(c), 2)
		if err := c.Close(); err != nil {
			z.Fatal(err)
		}
		start := time.Now()
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
		z.WantWithin(fixture.ShortLease, "Acquire", start)
		awaitAllFree(z, fixture.Slack, 2)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// The hold reports ErrLost by the time that another client has the permit. Its later
// Unlock does not return the permit a second time.
func TestADisconnectedHolderLosesItsPermitBeforeItIsReassigned(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		z.Proxy.BlackHole(true)
		next := z.MustAcquireN(z.Other, 1)
		z.WantError("the hold that was cut off", h.Err(), holdfast.ErrLost)
		z.Proxy.BlackHole(false)
		z.WantError("its Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantError("the next holder's hold", next.Err(), nil)
		z.MustUnlock(next)
		awaitAllFree(z, 2*time.Second, 1)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// Ten callers set different sizes, and one reply is lost. Only the caller whose size was
// stored gets true.
func TestExactlyOneConcurrentTrySetPermitsSucceeds(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		z.InjectFault(faultproxy.DropReply)
		var reported atomic.Int64 // the sum of the sizes whose calls returned true
		var callers sync.WaitGroup
		for i := range 10 {
			p := []fixture.Pool{z.Mine, z.Other}[i%2]
			callers.Go(func() {
				set, err := p.TrySetPermits(z.Ctx(), 5+i)
				z.WantError("TrySetPermits", err, nil)
				if set {
					reported.Add(int64(5 + i))
				}
			})
		}
		callers.Wait()
		if free, _, err := z.Other.Permits(z.Ctx()); int64(free) != reported.Load() || err != nil {
			z.Errorf("Permits: got %d free, %v, want the %d of the call that returned true", free, err, reported.Load())
		}
	})
}

// One send of each Acquire, Unlock and AddPermits is lost, before or after it executes.
// Each call succeeds, and changes the number of free permits exactly once.
func TestLostSemaphoreCommandsCountOnce(t *testing.T) {
	fixture.ForEachSemaphore(t, 5, func(z *fixture.Semaphores) {
		for _, loss := range fixture.LossModes {
			z.InjectFault(loss.Decision)
			h := z.MustAcquireN(z.Mine, 2)
			redistest.Eventually(z, time.Second, "3 permits are free", func() bool {
				free, _, _ := z.Other.Permits(z.Ctx())
				return free == 3
			})
			z.InjectFault(loss.Decision)
			z.MustUnlock(h)
			awaitAllFree(z, time.Second, 5)
			z.InjectFault(loss.Decision)
			z.WantError("AddPermits", z.Mine.AddPermits(z.Ctx(), 1), nil)
			awaitAllFree(z, fixture.Slack, 6)
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), -1), nil)
		}
	})
}

// The network delays an acquire until TryAcquire has failed. The client returns the
// permits that it then takes.
func TestAPermitAcquireThatExecutesLateIsRolledBack(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
		gate := make(chan struct{})
		z.InjectFaults(z.Verb+"acquire", faultproxy.GateRequest(gate))
		_, err := z.Mine.TryAcquire(z.Ctx(), 2, 0, 0)
		z.WantRefusal("TryAcquire", err)
		time.Sleep(10 * redistest.RoundTrip) // the first rollback finds nothing to release
		before := z.CommandCount("decrby")
		close(gate)
		redistest.Eventually(z, fixture.Timeout, "the late acquire takes the permits", func() bool { return z.CommandCount("decrby") > before })
		awaitAllFree(z, 2*time.Second, 2)
	})
}

// A hundred calls time out at random instants within their first 3 ms. Afterwards all
// permits are free, and Redis has no record of a holder.
func TestAcquiresCancelledAtRandomInstantsLeakNoPermit(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		for _, instant := range fixture.RandomDelays(100, 3*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.Ctx(), instant)
			if h, err := z.Mine.Acquire(ctx, 2); err == nil {
				z.MustUnlock(h)
			}
			cancel()
		}
		awaitAllFree(z, 2*time.Second, 2)
		redistest.Eventually(z, 2*time.Second, "no holder is recorded", func() bool {
			return !z.Exists(keys.PermitHolders("orders")) && !z.Exists(keys.PermitTimeouts("orders"))
		})
	})
}

// An ACL denies one of the commands that acquire or release a permit, and the call reports
// the refusal. Once the lease has expired, the semaphore has all its permits again.
func TestARefusedCommandLosesNoPermit(t *testing.T) {
	for _, missing := range []string{"zadd", "decrby", "incrby"} {
		t.Run("without "+missing, func(t *testing.T) {
			fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
				setPermits(z, 3)
				limited := z.Make(clientWithout(z.Env, missing))
				if missing == "incrby" {
					// This leaves an expired entry, which the next acquire needs INCRBY to reclaim.
					h := z.MustAcquire(fixture.AcquirePermits(limited.Acquire, 1), holdfast.WithLease(fixture.ShortLease))
					z.WantRefusal("Unlock", h.Unlock(z.Ctx()), "script")
				}
				for range 2 {
					_, err := limited.TryAcquire(z.Ctx(), 1, 0, fixture.ShortLease)
					z.WantRefusal("TryAcquire", err, "script")
				}
				time.Sleep(fixture.ShortLease + 50*time.Millisecond) // lets the lease expire
				h, err := z.Other.TryAcquire(z.Ctx(), 3, 0, 0)
				z.WantError("Acquire of all, without "+missing, err, nil)
				if err == nil {
					z.MustUnlock(h)
				}
				awaitAllFree(z, 2*time.Second, 3)
			})
		})
	}
}
