package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A localWaiter is a caller in the client's local wait queue for a lock that is not fair.
// Only the head of the queue sends acquires to Redis. The others sleep until they become
// the head.
type localWaiter struct {
	initialAcquire
	entry     *waitline.Waiter[*holding.Hold]
	successor waitline.Successor[*holding.Hold] // nil if it cannot accept a local handoff
	waitErr   error                             // why it stopped before becoming the head
	left      bool                              // leave was called
	handedOff *holding.Hold                     // received by handoff, not yet returned
}

// joinLocalQueue appends the caller to the lock's local wait queue. The caller can accept
// a local handoff only if the lock type supports that and the call acquires a single
// lock, with neither a fixed lease nor a minimum hold time.
func (a *acquisition) joinLocalQueue() *localWaiter {
	var successor waitline.Successor[*holding.Hold]
	if a.standalone && a.options.Lease == 0 && a.options.MinHold == 0 &&
		a.lock.resource.Sharing == holding.ExclusiveHandoff {
		successor = a
	}
	name := a.lock.resource.QueueName
	if a.lock.rwDriver != nil {
		name = a.queueName()
	}
	a.waiterStorage = localWaiter{
		initialAcquire: initialAcquire{a: a}, entry: a.WaitQueues.Join(name, successor), successor: successor,
	}
	return &a.waiterStorage
}

// AcceptHandoff creates this caller's hold from the hold that is being unlocked. It
// returns nil if the caller has stopped waiting or the handoff is no longer possible. It
// implements [waitline.Successor] and runs on the goroutine that called Unlock.
func (a *acquisition) AcceptHandoff(previous *holding.Hold) *holding.Hold {
	if a.hasGivenUp() {
		return nil
	}
	return previous.NewSuccessor(&a.lock.resource, a.options)
}

// hasGivenUp reports whether the caller has stopped waiting. It runs on the goroutine
// that called Unlock, which must not be hit by a panic in the waiter's context. It
// therefore recovers and reports true, and leaves the panic to the waiter's own use of
// the context.
func (a *acquisition) hasGivenUp() (gaveUp bool) {
	defer func() { gaveUp = gaveUp || recover() != nil }()
	return a.waitCtx.Err() != nil
}

// waitUntilHead blocks until the waiter becomes the head of the queue or is dismissed
// from it. If the wait ends first, it sets w.waitErr, which await returns.
func (w *localWaiter) waitUntilHead() {
	w.a.span.Waiting()
	w.a.WaitQueues.MarkWaiting(w.entry)
	select {
	case <-w.entry.BecameHead:
		w.entry.BecameHead = nil
	case <-w.a.waitCtx.Done():
		w.waitErr = w.waitError()
	case <-w.a.Closed:
		w.waitErr = locking.ErrClosed
	}
}

// waitError returns the error for a wait that ended without the lock. It must not be
// inlined, because that would enlarge the stack frame of waitUntilHead; see Lock.Lock.
//
//go:noinline
func (w *localWaiter) waitError() error { return w.a.waitError(w.lastOutcome()) }

// handleReply extends initialAcquire.handleReply by recording the result in the queue,
// for the waiters behind this one. If the lock is now held exclusively, the next head
// starts by sleeping instead of sending an acquire. It cannot miss the release: a wake-up
// that arrives after this reply stays pending on the queue's subscription, and if the
// queue has not subscribed yet, the confirmation causes an attempt.
func (w *localWaiter) handleReply(reply script.Reply, result backend.Result) (busyUntil time.Time, err error) {
	queue, queues, sharing := w.entry.Queue, &w.a.WaitQueues, w.a.lock.resource.Sharing
	busyUntil, err = w.initialAcquire.handleReply(reply, result)
	switch {
	case w.entry.Dismissed:
		if !busyUntil.IsZero() {
			w.rejoin(busyUntil)
		}
		return busyUntil, err
	case err != nil:
		// An attempt that was cut short by the end of this caller's wait says nothing
		// about Redis, so its error is not recorded for the other waiters.
		ignore := w.a.waitCtx.Err() != nil
		if busy, _ := w.lastOutcome(); busy && backend.IsNoReply(err) {
			// Nor does a missing reply replace a recent "busy".
			ignore = true
		}
		if !ignore && backend.ClassOf(err) != script.Refused &&
			!errors.Is(err, script.ErrRolledBack) && !errors.Is(err, script.ErrSplit) {
			queues.RecordOutcome(queue, false, time.Time{}, err)
		}
		return busyUntil, err
	case !busyUntil.IsZero():
		queue.BusyUntil = busyUntil
	case sharing == holding.ExclusiveHandoff, sharing == holding.Exclusive:
		queue.BusyUntil = time.Now().Add(w.a.lease)
		w.a.holderExpiry = queue.BusyUntil
	default:
		queue.BusyUntil = time.Time{} // the lock has room for more, so the next head tries
		if sharing == holding.Shared {
			queues.DismissFollowers(w.entry) // all queued readers try concurrently
		}
		// A waiter that gives up now was waiting for other owners, and Redis is
		// reachable, so it should report "busy".
		queues.RecordOutcome(queue, true, time.Time{}, nil)
		return busyUntil, nil
	}
	queues.RecordOutcome(queue, true, w.a.holderExpiry, nil)
	return busyUntil, nil
}

// rejoin puts a dismissed waiter back in a queue after it found the lock busy.
func (w *localWaiter) rejoin(busyUntil time.Time) {
	queues := &w.a.WaitQueues
	if w.entry = queues.Join(w.a.queueName(), w.successor); w.entry.BecameHead == nil {
		w.entry.Queue.BusyUntil = busyUntil
	}
	if w.a.lock.rwDriver != nil {
		queues.MarkWaitingSince(w.entry, w.a.began)
	}
	queues.RecordOutcome(w.entry.Queue, true, w.a.holderExpiry, nil)
}

// lastOutcome returns what the head of the queue last learned from Redis. The head
// retries often enough that a "busy" reply which is no longer recent means that Redis is
// unresponsive.
func (w *localWaiter) lastOutcome() (busy bool, lastErr error) {
	busyAt, busyUntil, lastErr := w.a.WaitQueues.LastOutcome(w.entry.Queue)
	w.a.holderExpiry = busyUntil
	return backend.IsRecent(busyAt), lastErr
}

// await blocks until the waiter is the head of the queue. If the lock is known to be
// busy, it then sleeps until a local handoff, a notification or the expiry of the lease.
// It returns a hold only after a local handoff.
func (w *localWaiter) await() (*holding.Hold, error) {
	if w.entry.BecameHead != nil && w.waitErr == nil {
		w.waitUntilHead()
	}
	if w.waitErr != nil {
		return nil, w.waitErr
	}
	if w.entry.Dismissed || w.entry.Queue.BusyUntil.IsZero() {
		return nil, nil
	}
	err := w.sleep()
	if w.a.WaitQueues.DisableHandoff(w.entry) {
		// An Unlock has already chosen this waiter, and sends exactly one value.
		w.handedOff = <-w.entry.Handoff
	}
	if err != nil || w.handedOff == nil || w.a.waitCtx.Err() != nil {
		return nil, err // leave releases a hold that was handed off too late
	}
	if w.entry.Queue.BusyUntil.IsZero() {
		// A wake-up coincided with the handoff, so an attempt is due, and the next head
		// will make it. Delay that attempt while further handoffs are possible, because a
		// head cannot accept one during an attempt.
		w.entry.Queue.BusyUntil = time.Now().Add(holding.HandoffWindow)
	}
	w.a.span.Event(tracing.EventHandOver)
	h := w.handedOff
	w.handedOff = nil
	return h, nil
}

// sleep blocks the head of the queue until it receives a local handoff or the next
// attempt is due.
func (w *localWaiter) sleep() error {
	a, queue := w.a, w.entry.Queue
	a.WaitQueues.MarkWaiting(w.entry)
	a.ScheduleScan()
	if queue.Sub == nil {
		queue.Sub = a.PubSub.Subscribe(a.lock.driver.Channel(a.lock.resource.Key, ""))
		a.span.Event(tracing.EventSubscribe)
	}
	// Check before sleeping, because the previous head may have consumed the wake-up that
	// reported the failure.
	if err := queue.Sub.Err(); err != nil {
		return fmt.Errorf("subscribe to the pub/sub channel: %w", err)
	}
	maxSleep := backend.FallbackPollInterval - rand.N(backend.FallbackPollInterval/10)
	timer := time.NewTimer(min(
		max(time.Until(queue.BusyUntil)+rand.N(backend.MinPollInterval), backend.MinPollInterval),
		maxSleep,
	))
	defer timer.Stop()
	a.WaitQueues.EnableHandoff(w.entry)
	select {
	case w.handedOff = <-w.entry.Handoff: // nil if the handoff failed; then try Redis
		a.WaitQueues.DisableHandoff(w.entry)
		return nil
	case <-queue.Sub.Wake():
		a.span.Event(tracing.EventWakeUp)
		if err := queue.Sub.Err(); err != nil {
			return fmt.Errorf("subscribe to the pub/sub channel: %w", err)
		}
	case <-timer.C:
	case <-a.waitCtx.Done():
		return a.waitError(w.lastOutcome())
	case <-a.Closed:
		return locking.ErrClosed
	}
	queue.BusyUntil = time.Time{} // an attempt is due, even if the head changes first
	return nil
}

// leave removes the waiter from the queue, which promotes the next one. It releases a
// hold that was handed off after the caller had stopped waiting. Only the first call has
// an effect.
func (w *localWaiter) leave(h *holding.Hold) {
	if w.left {
		return
	}
	w.left = true
	if h == nil {
		w.removeMarker()
		if w.entry.BecameHead == nil && !w.entry.Dismissed && w.a.lock.resource.Sharing == holding.Counted {
			// Too few permits were free for this head, but the next one may need fewer.
			w.entry.Queue.BusyUntil = time.Time{}
		}
	}
	if w.a.WaitQueues.Leave(w.entry) {
		w.handedOff = <-w.entry.Handoff
	}
	if w.handedOff != nil {
		w.handedOff.End(holding.Unlocked)
	}
}
