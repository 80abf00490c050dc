package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A localWaiter is a caller in the client's local wait queue for a lock that is not fair.
// Only the head of the queue sends acquires to Redis. The others sleep until they become
// the head. Under contention, the head also waits in the advisory queue; see
// wait_advisory.go.
type localWaiter struct {
	initialAcquire
	entry     *waitline.Waiter[*holding.Hold]
	successor waitline.Successor[*holding.Hold] // nil if it cannot accept a local handoff
	waitErr   error                             // why it stopped before becoming the head
	ticket    *ticket                           // nil unless it uses the advisory queue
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
	a.waiterStorage = localWaiter{
		initialAcquire: initialAcquire{a: a}, entry: a.WaitQueues.Join(a.queueName(), successor), successor: successor,
	}
	return &a.waiterStorage
}

// queueName returns the local wait queue to join. A caller that holds the opposite side
// gets a private queue. In the shared queue it would wait behind callers that are waiting
// for its own hold, and deadlock. Members of multi locks have a separate queue, because
// they would keep the callers behind them out of the advisory queue.
func (a *acquisition) queueName() waitline.Name {
	name := a.lock.resource.QueueName
	if !a.standalone {
		name.Side += " member"
	}
	if a.lock.rwDriver != nil {
		if o := a.oppositeOwner(); o != nil {
			name.Side += waitline.Side(" beside " + o.ID)
		}
	}
	return name
}

// AcceptHandoff creates this caller's hold from the hold that is being unlocked. It
// returns nil if the caller has stopped waiting or the handoff is no longer possible. It
// implements [waitline.Successor] and runs on the goroutine that called Unlock.
func (a *acquisition) AcceptHandoff(previous *holding.Hold) *holding.Hold {
	if a.hasGivenUp() {
		return nil
	}
	return previous.NewSuccessor(&a.lock.resource, a.options, a.site)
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
// for the waiters behind this one.
func (w *localWaiter) handleReply(raw script.Reply, result backend.Result) (AcquireReply, error) {
	raw, status := w.splitReply(raw, result)
	reply, err := w.initialAcquire.handleReply(raw, result)
	var busyUntil time.Time
	if err == nil && !reply.Acquired() {
		busyUntil = time.Now().Add(reply.RetryAfter)
	}
	switch {
	case w.entry.Dismissed:
		if !busyUntil.IsZero() {
			w.rejoin(w.a.queueName(), w.a.began, busyUntil)
		}
	case err != nil:
		w.recordError(err)
	case !busyUntil.IsZero():
		w.recordBusy(busyUntil, reply.Reason, status)
	default:
		w.recordAcquired(status)
	}
	return reply, err
}

// recordError records a failed attempt.
func (w *localWaiter) recordError(err error) {
	// An attempt that was cut short by the end of this caller's wait says nothing about
	// Redis, so its error is not recorded for the other waiters.
	ignore := w.a.waitCtx.Err() != nil
	if busy, _ := w.lastOutcome(); busy && backend.IsNoReply(err) {
		// Nor does a missing reply replace a recent "busy".
		ignore = true
	}
	if !ignore && backend.ClassOf(err) != script.Refused &&
		!errors.Is(err, script.ErrRolledBack) && !errors.Is(err, script.ErrSplit) {
		w.a.WaitQueues.RecordOutcome(w.entry.Queue, false, time.Time{}, err)
	}
}

// recordBusy decides when the head tries again, and on which channel it listens.
func (w *localWaiter) recordBusy(busyUntil time.Time, reason BusyReason, status advisory.Status) {
	queue := w.entry.Queue
	w.a.WaitQueues.RecordOutcome(queue, true, w.a.holderExpiry, nil)
	w.selectChannel(status.Position > 1, status.Length)
	queue.BusyUntil = busyUntil
	switch {
	case status.Position > 1:
		queue.BusyUntil = time.Now().Add(status.Retry) // the holder's lease concerns the head
	case status.Position == 1:
		queue.BusyUntil = time.Now().Add(min(status.Retry, time.Until(busyUntil)))
	case reason == QueueExists:
		w.ticket, queue.BusyUntil = w.newTicket(), time.Time{}
	case reason == Oversized:
		w.stepAside(busyUntil)
	}
}

// recordAcquired decides how the next head starts.
func (w *localWaiter) recordAcquired(status advisory.Status) {
	queue, queues, sharing := w.entry.Queue, &w.a.WaitQueues, w.a.lock.resource.Sharing
	othersWait := status.Length > 0
	w.selectChannel(othersWait, status.Length)
	queue.BusyUntil = time.Time{} // the next head tries at once
	var leaseEnd time.Time
	switch sharing {
	case holding.Shared:
		queues.DismissFollowers(w.entry) // all queued readers try concurrently
	case holding.ExclusiveHandoff, holding.Exclusive:
		leaseEnd = time.Now().Add(w.a.lease)
		w.a.holderExpiry = leaseEnd
		if !othersWait {
			// The next head sleeps first. It cannot miss the release: a wake-up after this
			// reply stays pending on the queue's subscription, and a new subscription
			// causes an attempt unless it has missed nothing.
			queue.BusyUntil = leaseEnd
		} else if sharing == holding.ExclusiveHandoff {
			// It joins the advisory queue when local handoffs are over, because it cannot
			// accept one during an attempt.
			queue.BusyUntil = time.Now().Add(holding.HandoffWindow)
		}
	}
	// A waiter that gives up now was waiting for other owners, and Redis is reachable, so
	// it should report "busy".
	queues.RecordOutcome(queue, true, leaseEnd, nil)
}

// rejoin puts a waiter that has left its queue in the named one, after it found the lock
// busy. since is when it began to wait.
func (w *localWaiter) rejoin(name waitline.Name, since, busyUntil time.Time) {
	queues := &w.a.WaitQueues
	w.entry = queues.Join(name, w.successor)
	if w.entry.BecameHead == nil && !(w.a.Advisory.Contended(name.Key) && w.mayUseAdvisory()) {
		w.entry.Queue.BusyUntil = busyUntil // otherwise it joins the advisory queue now
	}
	queues.MarkWaitingSince(w.entry, since)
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
	var wake <-chan struct{}
	pause := time.Until(queue.BusyUntil)
	// A head that has yet to join the advisory queue only waits out the handoff window.
	if !queue.OwnChannel || w.ticket != nil {
		// Check for a refusal before sleeping, because the previous head may have
		// consumed the wake-up that reported it.
		if w.subscribe(); queue.Sub.Err() != nil {
			return w.subscriptionRefused()
		}
		wake = queue.Sub.Wake()
		maxSleep := backend.FallbackPollInterval - rand.N(backend.FallbackPollInterval/10)
		pause = min(max(pause+rand.N(backend.MinPollInterval), backend.MinPollInterval), maxSleep)
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	a.WaitQueues.EnableHandoff(w.entry)
	var becomeHead <-chan time.Time
	for due := false; !due; {
		select {
		case w.handedOff = <-w.entry.Handoff: // nil if the handoff failed; then try Redis
			a.WaitQueues.DisableHandoff(w.entry)
			return nil
		case <-wake:
			if queue.OwnChannel && queue.Sub.Payload() == advisory.MessageNext {
				if becomeHead == nil {
					becomeHead = time.After(advisory.HeadDelay)
				}
				continue
			}
			due = true
			a.span.Event(tracing.EventWakeUp)
			if queue.Sub.Err() != nil {
				return w.subscriptionRefused()
			}
		case <-becomeHead:
			// The queue is slow. The confirmation of the shared channel causes an
			// attempt, whose reply has the holder's lease.
			w.selectChannel(false, 0)
			queue.Events = 0
			w.subscribe()
			wake = queue.Sub.Wake()
		case <-timer.C:
			due = true
		case <-a.waitCtx.Done():
			return a.waitError(w.lastOutcome())
		case <-a.Closed:
			return locking.ErrClosed
		}
	}
	queue.BusyUntil = time.Time{} // an attempt is due, even if the head changes first
	return nil
}

// subscribe subscribes the queue to the selected channel, unless it has a subscription.
func (w *localWaiter) subscribe() {
	queue := w.entry.Queue
	if queue.Sub != nil {
		return
	}
	channel := w.sharedChannel()
	if queue.OwnChannel {
		channel = w.ownChannel()
	}
	queue.Sub = w.a.PubSub.SubscribeSince(channel, queue.Events)
	w.a.span.Event(tracing.EventSubscribe)
}

// subscriptionRefused returns the error for a subscription that Redis has refused. If
// that was the client's own channel, it instead makes the waiter continue without the
// advisory queue.
func (w *localWaiter) subscriptionRefused() error {
	queue := w.entry.Queue
	err := queue.Sub.Err()
	switch {
	case err == nil: // accepted in the meantime
	case queue.OwnChannel:
		w.a.suspendAdvisory(err)
		w.returnTicket()
		w.selectChannel(false, 0)
	default:
		return fmt.Errorf("subscribe to the pub/sub channel: %w", err)
	}
	queue.BusyUntil = time.Time{}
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
	if w.ticket != nil && w.ticket.stored {
		// The next head has no entry yet. After a handoff it can wait for the next one.
		w.entry.Queue.BusyUntil = time.Time{}
		if h != nil {
			w.entry.Queue.BusyUntil = time.Now().Add(holding.HandoffWindow)
		}
	}
	w.returnTicket()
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
