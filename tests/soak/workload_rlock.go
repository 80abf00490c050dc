package main

import (
	"context"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
)

// hotWorkload contends for four locks. Most holds are short. A few are long, because
// short holds rarely expose a lost lock.
func hotWorkload(c *caller) {
	name := fmt.Sprintf("hot:%d", c.rng.IntN(4))
	lease := time.Duration(0)
	if c.chance(0.3) {
		lease = fixedLease
	}
	var opts []holdfast.LockOption
	polls := c.chance(0.03)
	if polls {
		opts = append(opts, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(20 * time.Millisecond) }))
	}
	lock := c.worker.client.RLock(name, opts...)
	h := c.acquire(name, lease, polls, func() (holdfast.Hold, error) {
		if c.chance(0.1) {
			return lock.TryLock(c.worker.ctx, c.between(50*time.Millisecond, 500*time.Millisecond), lease)
		}
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return lock.Lock(ctx, holdfast.WithLease(lease))
	})
	d := c.holdTime()
	if c.chance(0.3) {
		d = 0 // a local handoff is possible only within a millisecond
	}
	c.holdFor(h, d)
}

// coldWorkload acquires one of many rarely contended locks.
func coldWorkload(c *caller) { lockOneOf(c, "cold:%d", 2000) }

// uncontendedWorkload finds a lock busy so rarely that a client with no other workload
// acquires with RESTORE.
func uncontendedWorkload(c *caller) { lockOneOf(c, "free:%d", 50_000) }

func lockOneOf(c *caller, format string, names int) {
	name := fmt.Sprintf(format, c.rng.IntN(names))
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		return c.worker.client.RLock(name).TryLock(c.worker.ctx, time.Second, 0)
	})
	c.holdFor(h, c.between(0, time.Millisecond))
}

// reentryWorkload reenters a lock once or twice, and keeps it after each partial unlock.
// A release that was executed twice would admit another holder.
func reentryWorkload(c *caller) {
	name := fmt.Sprintf("reenter:%d", c.rng.IntN(3))
	lock := c.worker.client.RLock(name)
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return lock.Lock(ctx)
	})
	if h == nil {
		return
	}
	if h.enter() {
		for range 1 + c.rng.IntN(2) {
			c.reenterOnce(h, lock)
		}
	}
	h.release()
}

// reenterOnce reenters the lock, unlocks one of the two holds and keeps the other for a
// while.
func (c *caller) reenterOnce(h *trackedHold, lock holdfast.Lock) {
	ctx, cancel := context.WithTimeout(h.hold.Context(context.Background()), 5*time.Second)
	defer cancel()
	again, err := lock.Lock(ctx)
	if err != nil {
		h.held()
		return
	}
	h.work(c.between(0, 2*time.Millisecond))
	if c.chance(0.3) { // unlock the outer hold first
		h.hold, again = again, h.hold
	}
	_ = again.Unlock(c.worker.ctx) // an error leaves the count too high, never too low
	h.work(c.between(5*time.Millisecond, 30*time.Millisecond))
}

// tryLockWorkload calls TryLock with no wait or a very short one.
func tryLockWorkload(c *caller) {
	name := fmt.Sprintf("storm:%d", c.rng.IntN(4))
	wait := time.Duration(0)
	if c.chance(0.5) {
		wait = c.between(time.Millisecond, 3*time.Millisecond)
	}
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		return c.worker.client.RLock(name).TryLock(c.worker.ctx, wait, 0)
	})
	c.holdFor(h, c.between(0, time.Millisecond))
	c.pause(c.between(0, 4*time.Millisecond))
}

// cancelWorkload cancels Lock at a random moment. One caller in ten waits instead, and
// would stall behind a lock that a canceled call left behind.
func cancelWorkload(c *caller) {
	name := fmt.Sprintf("cancel:%d", c.rng.IntN(8))
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		timeout := c.between(0, 4*time.Millisecond)
		if c.chance(0.1) {
			timeout = 20 * time.Second
		}
		ctx, cancel := context.WithTimeout(c.worker.ctx, timeout)
		defer cancel()
		return c.worker.client.RLock(name).Lock(ctx)
	})
	c.holdFor(h, c.between(0, 2*time.Millisecond))
	c.pause(c.between(2*time.Millisecond, 12*time.Millisecond))
}

// expiryWorkload often holds a fixed lease until it expires, while other callers wait.
func expiryWorkload(c *caller) {
	name := fmt.Sprintf("stay:%d", c.index%2)
	h := c.acquire(name, fixedLease, false, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return c.worker.client.RLock(name).Lock(ctx, holdfast.WithLease(fixedLease))
	})
	c.holdFor(h, c.between(fixedLease/2, 2*fixedLease))
}

// unattendedExpiryWorkload lets a fixed lease expire without calling Err, which reads the
// clock and would report the loss in the watchdog's place. A caller's losses are over
// 5 s apart, because the library defers the log records of more frequent ones.
func unattendedExpiryWorkload(c *caller) {
	name := "lapse:" + c.id
	h := c.acquire(name, fixedLease, false, func() (holdfast.Hold, error) {
		return c.worker.client.RLock(name).Lock(c.worker.ctx, holdfast.WithLease(fixedLease))
	})
	if h == nil {
		return
	}
	<-h.hold.Done()
	c.pause(c.between(4500*time.Millisecond, 6*time.Second))
	h.release()
}

// renewalWorkload holds a contended lock for three leases, which the watchdog renews.
func renewalWorkload(c *caller) {
	name := fmt.Sprintf("keep:%d", c.index)
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		return c.worker.client.RLock(name).Lock(c.worker.ctx)
	})
	if h == nil {
		return
	}
	if h.enter() {
		end := time.Now().Add(3 * c.worker.config.Watchdog)
		for h.held() && time.Now().Before(end) && !c.worker.isStopping() {
			h.work(50 * time.Millisecond)
		}
	}
	h.release()
}

// wakeUpWorkload releases long leases early, so only a notification wakes the waiters
// promptly.
func wakeUpWorkload(c *caller) {
	const lease = 30 * time.Second
	name := fmt.Sprintf("patient:%d", c.index%2)
	h := c.acquire(name, lease, false, func() (holdfast.Hold, error) {
		return c.worker.client.RLock(name).Lock(c.worker.ctx, holdfast.WithLease(lease))
	})
	if c.index%2 == 1 {
		// Hold the lock until others wait, and then stay away, so that one of them must
		// be woken.
		c.holdFor(h, c.between(200*time.Millisecond, 500*time.Millisecond))
		c.pause(c.between(300*time.Millisecond, 700*time.Millisecond))
		return
	}
	c.holdFor(h, c.between(2*time.Millisecond, 20*time.Millisecond))
	c.pause(c.between(0, 30*time.Millisecond))
}

// forceVictimWorkload holds the locks that forceUnlockWorkload frees. The holder detects
// the loss at its next renewal.
func forceVictimWorkload(c *caller) {
	name := fmt.Sprintf("victim:%d", c.index%3)
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return c.worker.client.RLock(name).Lock(ctx)
	})
	c.holdFor(h, c.between(200*time.Millisecond, 5*time.Second))
}

// forceUnlockWorkload occasionally force-unlocks a lock of forceVictimWorkload.
func forceUnlockWorkload(c *caller) {
	c.pause(c.between(300*time.Millisecond, 1500*time.Millisecond))
	name := fmt.Sprintf("victim:%d", c.rng.IntN(3))
	call := now()
	freed, err := c.worker.client.RLock(name).ForceUnlock(c.worker.ctx)
	if freed || err != nil {
		c.worker.recorder.add(event{Kind: kindForce, Call: call, Worker: c.worker.config.Name,
			Lock: name, Err: errText(err)})
	}
}

// locksPerCaller is how many locks each caller of manyLocksWorkload holds.
const locksPerCaller = 1000

// manyLocksWorkload holds many uncontended locks until the round ends. A loss means that
// the watchdog did not keep up.
func manyLocksWorkload(c *caller) {
	w := c.worker
	var holds []*trackedHold
	for i := range locksPerCaller {
		name := fmt.Sprintf("held:%d:%d", c.index, i)
		h := c.acquire(name, 0, false, func() (holdfast.Hold, error) { return w.client.RLock(name).Lock(w.ctx) })
		if h != nil {
			holds = append(holds, h)
		}
	}
	w.held.Add(int64(len(holds)))
	w.recorder.add(event{Kind: kindStat, Worker: w.config.Name, What: "held", Value: w.held.Load()})
	<-w.stopping
	for _, h := range holds {
		h.held()
		call := now()
		err := h.hold.Unlock(w.ctx)
		h.record(event{Kind: kindUnlocked, Call: call, TrustedUntil: h.trustedUntil, Err: errText(err)})
		w.held.Add(-1)
	}
}

// extendWorkload holds a lock with the longest fixed lease that the recovery delay
// allows. Such a hold does not notice a data loss, so it overlaps for as long as
// possible. After a failed Extend it requests a shorter lease, which needs no write if
// Redis executed the first.
func extendWorkload(c *caller) {
	w := c.worker
	name, lease := fmt.Sprintf("extend:%d", c.index), w.config.Watchdog
	h := c.acquire(name, lease, false, func() (holdfast.Hold, error) {
		return w.client.RLock(name).Lock(w.ctx, holdfast.WithLease(lease))
	})
	if h == nil {
		return
	}
	h.enter()
	extendBy := func(d time.Duration) bool {
		ctx, cancel := context.WithTimeout(w.ctx, readTimeout)
		defer cancel()
		return h.hold.Extend(ctx, d) == nil
	}
	rest := c.between(0, lease)
	for n := c.rng.IntN(4); n > 0 && h.held() && !w.isStopping(); n-- {
		h.work(c.between(lease/4, lease/2))
		if !extendBy(lease) {
			_ = extendBy(lease*7/8) || extendBy(lease*3/4)
			n, rest = 0, lease
		}
	}
	h.work(rest)
	h.release()
}
