package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// These workloads use locks for transfers, scheduled jobs, leader election and fan-out.

// transferLease is how long a transferred lock waits for its recipient.
const transferLease = time.Second

// transferWorkload works under a lock and transfers it to the caller that receives the
// transfer token. Half of the tokens are delivered twice, as by a message queue.
func transferWorkload(c *caller) {
	w := c.worker
	name := fmt.Sprintf("gift:%d", c.index%2)
	lock := w.client.RLock(name)
	h := c.acquire(name, 0, true, func() (holdfast.Hold, error) {
		token, err := w.register.receive(name)
		if err != nil {
			fatal(err)
		}
		ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
		defer cancel()
		if token != "" {
			return holdfast.TakeUp(ctx, lock, token)
		}
		return lock.Lock(ctx)
	})
	if h == nil {
		return
	}
	if h.enter() {
		h.work(c.between(0, 3*time.Millisecond))
	}
	if c.chance(0.3) { // no transfer
		h.release()
		return
	}
	h.leave()
	call := now()
	token, err := holdfast.GiveAway(w.ctx, h.hold, transferLease)
	for range 1 + c.rng.IntN(2) {
		if err == nil {
			w.register.post(name, token)
		}
	}
	h.work(c.between(0, 3*time.Millisecond)) // returns immediately after a transfer
	// Like a deferred Unlock, this does nothing unless the round ended before the
	// transfer.
	_ = h.hold.Unlock(w.ctx)
	h.record(event{Kind: kindUnlocked, Call: call, TrustedUntil: h.trustedUntil, Err: transferErrText(err)})
}

// transferErrText is errText for a transfer, which the end of the round may cancel.
func transferErrText(err error) string {
	if errors.Is(err, context.Canceled) {
		return "canceled"
	}
	return errText(err)
}

const (
	cronPeriod    = 600 * time.Millisecond
	cronMinHold   = cronPeriod / 2
	cronClockSkew = 150 * time.Millisecond // between the workers' simulated clocks
)

// cronWorkload runs a scheduled job once per period, although several workers with skewed
// clocks attempt it.
func cronWorkload(c *caller) {
	w := c.worker
	number, _ := strconv.Atoi(strings.TrimPrefix(w.config.Name, "w"))
	skew := int64(number%3) * int64(cronClockSkew) / 2
	n := (now()-skew)/int64(cronPeriod) + 1
	due := n*int64(cronPeriod) + skew
	c.pause(time.Duration(due - now()))
	if w.isStopping() || now()-due > 20*ms {
		return // a late scheduler skips the period
	}
	name := fmt.Sprintf("tick:%d", c.index)
	h := c.acquire(name, 0, true, func() (holdfast.Hold, error) {
		return w.client.RLock(name).Lock(w.ctx, holdfast.WithWait(0), holdfast.WithMinHold(cronMinHold))
	})
	if h == nil {
		return
	}
	h.record(event{Kind: kindMinHold, Value: int64(cronMinHold)})
	d := c.between(0, 2*time.Millisecond)
	if c.chance(0.1) {
		d = cronMinHold + c.between(0, cronMinHold/2)
	}
	c.holdFor(h, d)
}

// leaderLease is the time after which a killed leader's lock is free.
const leaderLease = time.Second

// leaderWorkload is a candidate for the whole round, and leads briefly each time.
func leaderWorkload(c *caller) {
	w := c.worker
	name := fmt.Sprintf("lead:%d", c.index)
	lock := w.client.RLock(name, holdfast.WithRenewedLease(leaderLease))
	err := holdfast.Lead(w.ctx, lock, func(_ context.Context, hold holdfast.Hold) error {
		at := now()
		h := c.track(event{Call: at, Time: at, Lock: name, Lease: int64(leaderLease), Polls: true}, hold)
		if h.enter() {
			h.work(c.between(0, 200*time.Millisecond))
		}
		h.leave()
		h.record(event{Kind: kindUnlocked, Call: now(), TrustedUntil: h.trustedUntil})
		return nil
	})
	if err != nil {
		fatal(err)
	}
}

// fanOutWorkload holds a non-reentrant lock and calls Lock with the hold's context, as a
// goroutine started under the lock would. That call must not acquire it.
func fanOutWorkload(c *caller) {
	name := fmt.Sprintf("fan:%d", c.rng.IntN(2))
	lock := c.worker.client.RLock(name, holdfast.WithoutReentry())
	lockIn := func(ctx context.Context) func() (holdfast.Hold, error) {
		return func() (holdfast.Hold, error) {
			ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
			defer cancel()
			return lock.Lock(ctx)
		}
	}
	h := c.acquire(name, 0, false, lockIn(c.worker.ctx))
	if h == nil {
		return
	}
	if h.enter() {
		if inner := c.acquire(name, 0, true, lockIn(h.hold.Context(c.worker.ctx))); inner != nil {
			inner.work(time.Millisecond)
			call := now()
			err := inner.hold.Unlock(c.worker.ctx)
			inner.record(event{Kind: kindUnlocked, Call: call, TrustedUntil: inner.trustedUntil, Err: errText(err)})
		}
		h.work(c.between(0, 2*time.Millisecond))
	}
	h.release()
}
