package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// multiLockWorkload acquires two or three of four locks as a multi lock. Each member is
// checked as a separate lock. A member that is free while the group waits for another is
// not a stall.
func multiLockWorkload(c *caller) {
	w := c.worker
	var locks []holdfast.Lock
	var names []string
	for _, i := range c.rng.Perm(4)[:2+c.rng.IntN(2)] {
		names = append(names, fmt.Sprintf("multi:%d", i))
		locks = append(locks, w.client.RLock(names[len(names)-1]))
	}
	c.holdMultiLock(names, locks)
}

// multiQuorumWorkload acquires a multi lock of a quorum lock and one or two plain locks,
// each on one of the quorum's servers.
func multiQuorumWorkload(c *caller) {
	name := fmt.Sprintf("red:%d", c.rng.IntN(3))
	names, locks := []string{name}, []holdfast.Lock{c.quorumLock(name)}
	for _, i := range c.rng.Perm(len(c.worker.clients))[:1+c.rng.IntN(2)] {
		names = append(names, fmt.Sprintf("multi:%d", i)) // always on this server
		locks = append(locks, c.worker.clients[i].RLock(names[len(names)-1]))
	}
	c.holdMultiLock(names, locks)
	c.pause(c.between(0, 20*time.Millisecond))
}

// holdMultiLock acquires the locks as a multi lock, and tracks each as a separate hold.
func (c *caller) holdMultiLock(names []string, locks []holdfast.Lock) {
	w := c.worker
	ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
	defer cancel()
	call := now()
	fixed := c.chance(0.3)
	lease, requested := w.config.Watchdog, time.Duration(0)
	if fixed {
		lease, requested = fixedLease, fixedLease
	}
	hold, err := w.client.MultiLock(locks...).Lock(ctx, holdfast.WithLease(requested))
	at := now()
	if err != nil {
		w.recorder.add(event{Kind: kindAcquireFailed, Call: call, Time: at, Worker: w.config.Name,
			Lock: "multi", Polls: true, Err: err.Error()})
		c.pause(c.between(time.Millisecond, 20*time.Millisecond))
		return
	}
	c.holds++
	w.acquired.Add(1)
	members := make([]*trackedHold, len(names))
	for i, name := range names {
		m := &trackedHold{caller: c, hold: hold, lock: name,
			id: fmt.Sprintf("%s-%d/%s", c.id, c.holds, name), recordedAt: at}
		members[i] = m
		w.recorder.add(event{Kind: kindAcquired, Call: call, Time: at, Worker: w.config.Name,
			Lock: name, Hold: m.id, Lease: int64(lease), FixedLease: fixed, Polls: true})
	}
	held := true
	for _, m := range members {
		held = m.enter() && held
	}
	if held {
		members[0].work(c.between(0, 5*time.Millisecond))
	}
	for _, m := range members {
		m.leave()
	}
	call = now()
	err = hold.Unlock(w.ctx)
	for _, m := range members {
		m.record(event{Kind: kindUnlocked, Call: call, TrustedUntil: m.trustedUntil, Err: errText(err)})
	}
}
