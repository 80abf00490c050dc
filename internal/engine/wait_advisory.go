package engine

import (
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// This file connects the head of a local wait queue to the lock's advisory queue in
// Redis. Package advisory explains the protocol.

// A ticket is a localWaiter's entry in the advisory queue. While a waiter has one, all
// its attempts go through the queue.
type ticket struct {
	advisory.Entry
	stored      bool              // Redis may have the entry
	unconfirmed []backend.Attempt // sends in flight, which may create the entry
}

// longQueue is the length from which a waiter unsubscribes from the shared channel as
// soon as it no longer needs it. Otherwise every recent head would still be sent every
// release.
const longQueue = 8

// op returns the operation for the next attempt. It goes through the advisory queue if
// the lock is contended.
func (w *localWaiter) op() (*holding.Owner, script.Op) {
	a, queue := w.a, w.entry.Queue
	if w.entry.Dismissed {
		return w.initialAcquire.op() // a reader that enters together with the head of its local queue
	}
	queue.Events = a.PubSub.Events()
	if w.ticket == nil && (queue.Sub != nil || a.Advisory.Contended(a.lock.resource.Key)) && w.mayUseAdvisory() {
		w.ticket = w.newTicket()
	}
	o, op := w.initialAcquire.op()
	switch {
	case w.ticket != nil:
		op = w.ticket.Acquire(op, a.WaitQueues.Waited(w.entry), a.PublishMode.Command())
	case w.needsGuard() && w.mayUseAdvisory():
		op = advisory.Guard(op)
	}
	return o, op
}

// needsGuard reports whether an attempt must check for an advisory queue, because the
// client would not otherwise learn of it. See "Two modes" in package advisory.
func (w *localWaiter) needsGuard() bool {
	mode := w.a.PublishMode
	return w.a.lock.resource.Sharing == holding.Counted || mode.IsCluster() && mode.Command() == "PUBLISH"
}

// mayUseAdvisory reports whether the call may join the advisory queue. A member of a
// multi lock does not, because it may be unable to use its turn. Nor does a writer that
// wants to read, because the waiters ahead of it would be waiting for its own hold.
func (w *localWaiter) mayUseAdvisory() bool {
	a := w.a
	return a.standalone && a.Advisory.Usable() && (a.lock.rwDriver == nil || a.oppositeOwner() == nil)
}

func (w *localWaiter) newTicket() *ticket {
	r := &w.a.lock.resource
	demand := int64(advisory.Exclusive)
	switch r.Sharing {
	case holding.Counted:
		demand = int64(r.Weight)
	case holding.Shared:
		demand = 1
	}
	return &ticket{Entry: w.a.Advisory.NewEntry(r.Key, r.Sharing == holding.Counted, demand, w.ownChannel())}
}

// sharedChannel returns the channel on which every release of the lock is published.
func (w *localWaiter) sharedChannel() string {
	return w.a.lock.driver.Channel(w.a.lock.resource.Key, "")
}

// ownChannel returns the channel on which the advisory queue notifies this local wait
// queue.
func (w *localWaiter) ownChannel() string {
	return keys.TurnChannel(w.a.lock.resource.Key, w.a.ID(), string(w.entry.Queue.Side()))
}

// splitReply separates the state of the advisory queue from the lock type's reply, and
// records it. The status is zero if the attempt did not go through the queue.
func (w *localWaiter) splitReply(reply script.Reply, result backend.Result) (script.Reply, advisory.Status) {
	t, a := w.ticket, w.a
	if t == nil {
		return reply, advisory.Status{}
	}
	reply, status := advisory.SplitReply(reply)
	t.unconfirmed = slices.DeleteFunc(append(t.unconfirmed, result.Unconfirmed...),
		func(send backend.Attempt) bool { return backend.IsDone(send.Call) })
	switch {
	case status.Err != nil:
		w.ticket = nil // removing the entry would fail too, so it is left to expire
		a.suspendAdvisory(status.Err)
	case reply.Err != nil:
		t.stored = t.stored || len(result.Unconfirmed) > 0
	default:
		if t.stored = status.Position > 0; status.Length > 0 {
			a.Advisory.MarkContended(a.lock.resource.Key)
		}
	}
	return reply, status
}

func (a *acquisition) suspendAdvisory(err error) {
	if a.Advisory.Suspend() {
		a.Warn("cannot use the advisory queue; waiters are served in no particular order",
			"lock", a.lock.resource.Name, "error", err)
	}
}

// selectChannel records which channel the head of the local queue must listen on, and
// closes the subscription to the other one. sleep subscribes when it needs to.
func (w *localWaiter) selectChannel(own bool, queueLength int) {
	q := w.entry.Queue
	if q.Sub != nil && own != q.OwnChannel {
		if own && queueLength >= longQueue {
			q.Sub.CloseNow()
		} else {
			q.Sub.Close()
		}
		q.Sub = nil
	}
	q.OwnChannel = own
}

// returnTicket removes the waiter's entry from the advisory queue, if Redis may have it,
// so that the next waiter does not have to wait for it to expire. The removal is not
// retried: a leftover entry is a dead waiter, and delays the others only briefly.
func (w *localWaiter) returnTicket() {
	t, a := w.ticket, w.a
	if t == nil {
		return
	}
	w.ticket = nil
	leave := t.Leave(a.PublishMode.Command())
	for _, attempt := range t.unconfirmed {
		attempt.Call.OnDone(func(*script.Call) { a.Sender.Start(leave) })
	}
	if t.stored {
		a.trackCleanupCall(a.Sender.Start(leave))
	}
}

// stepAside moves a request for more permits than the semaphore has to a local queue for
// requests of that size, so that it does not block those that fit. It stays there even if
// the semaphore grows, because the advisory queue then orders it among the others.
func (w *localWaiter) stepAside(busyUntil time.Time) {
	r, queues := &w.a.lock.resource, &w.a.WaitQueues
	name := waitline.Name{Key: r.Key, Side: r.QueueName.Side + waitline.Side(" "+strconv.Itoa(r.Weight))}
	if w.entry.Queue.Side() == name.Side {
		return
	}
	w.returnTicket() // it names the channel of the old queue
	since := time.Now().Add(-queues.Waited(w.entry))
	w.entry.Queue.BusyUntil = time.Time{}
	queues.Leave(w.entry)
	w.rejoin(name, since, busyUntil)
}
