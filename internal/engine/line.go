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

// An inLine is a caller in line before a plain lock. Of those of one client only the head
// asks Redis; the others sleep until they are it.
type localWaiter struct {
	initialAcquire
	w     *waitline.Waiter[*holding.Hold]
	heir  waitline.Successor[*holding.Hold] // nil: it is handed nothing
	ended error                             // why it did not become the head
	left  bool                              // the line
	given *holding.Hold                     // that was handed over, and is not the caller's yet
}

func (a *acquisition) joinLine() *localWaiter {
	var heir waitline.Successor[*holding.Hold]
	if a.alone && a.ask.Lease == 0 && a.ask.MinHold == 0 && a.lock.resource.Sharing == holding.ExclusiveHandoff {
		heir = a
	}
	line := a.lock.resource.QueueName
	if a.lock.sided != nil {
		line = a.lineName()
	}
	a.place = localWaiter{initialAcquire: initialAcquire{a: a}, w: a.WaitQueues.Join(line, heir), heir: heir}
	return &a.place
}

// Inherit makes the caller's hold of the one that is handed over.
func (a *acquisition) AcceptHandoff(before *holding.Hold) *holding.Hold {
	if a.hasGivenUp() {
		return nil
	}
	return before.NewSuccessor(&a.lock.resource, a.ask)
}

// hasGivenUp tells whether the caller's waiting is over. Another caller of the client asks that: a ctx that panics is this one's to meet.
func (a *acquisition) hasGivenUp() (over bool) {
	defer func() { over = over || recover() != nil }()
	return a.until.Err() != nil
}

// becomeHead waits until a caller that is not the head of the line is. If that does not happen, await tells why.
func (w *localWaiter) becomeHead() {
	w.a.span.Waiting()
	w.a.WaitQueues.MarkWaiting(w.w)
	select {
	case <-w.w.BecameHead:
		w.w.BecameHead = nil
	case <-w.a.until.Done():
		w.ended = w.late()
	case <-w.a.Closed:
		w.ended = locking.ErrClosed
	}
}

// late is why the waiting ended. It has a frame of its own, see Lock.
//
//go:noinline
func (w *localWaiter) late() error { return w.a.waitError(w.known()) }

// reply keeps the answer for the callers behind too. Where one has the lock, the next head begins by sleeping, and asks
// Redis later: a wake-up that came after this answer is still there.
func (w *localWaiter) reply(answer script.Reply, x backend.Result) (busyUntil time.Time, err error) {
	l, lines, sharing := w.w.Queue, &w.a.WaitQueues, w.a.lock.resource.Sharing
	busyUntil, err = w.initialAcquire.reply(answer, x)
	switch {
	case w.w.Dismissed:
		if !busyUntil.IsZero() {
			w.joinAgain(busyUntil)
		}
		return busyUntil, err
	case err != nil:
		cut := w.a.until.Err() != nil // by the end of the waiting: it tells nothing
		if busy, _ := w.known(); busy && backend.IsNoReply(err) {
			cut = true // nor does silence: another owner had the lock a moment ago
		}
		if !cut && backend.ClassOf(err) != script.Refused && !errors.Is(err, script.ErrRolledBack) && !errors.Is(err, script.ErrSplit) {
			lines.RecordOutcome(l, false, time.Time{}, err)
		}
		return busyUntil, err
	case !busyUntil.IsZero():
		l.BusyUntil = busyUntil
	case sharing == holding.ExclusiveHandoff, sharing == holding.Exclusive:
		l.BusyUntil = time.Now().Add(w.a.lease)
		w.a.taken = l.BusyUntil
	default:
		l.BusyUntil = time.Time{} // the next head asks
		if sharing == holding.Shared {
			lines.DismissFollowers(w.w) // and so do all others
		}
		lines.RecordOutcome(l, true, time.Time{}, nil) // who gives up now has waited for others, and Redis answers
		return busyUntil, nil
	}
	lines.RecordOutcome(l, true, w.a.taken, nil)
	return busyUntil, nil
}

// joinAgain puts the caller back into a line, which it had been let out of.
func (w *localWaiter) joinAgain(busyUntil time.Time) {
	lines := &w.a.WaitQueues
	if w.w = lines.Join(w.a.lineName(), w.heir); w.w.BecameHead == nil {
		w.w.Queue.BusyUntil = busyUntil
	}
	if w.a.lock.sided != nil {
		lines.MarkWaitingSince(w.w, w.a.began)
	}
	lines.RecordOutcome(w.w.Queue, true, w.a.taken, nil)
}

// known is what the head has learned lately: it asks more often than that, so an older answer means that Redis is silent.
func (w *localWaiter) known() (busy bool, refusal error) {
	busyAt, busyUntil, refusal := w.a.WaitQueues.LastOutcome(w.w.Queue)
	w.a.taken = busyUntil
	return backend.IsRecent(busyAt), refusal
}

// await waits until the caller is the head; then to be handed the lock, for a message, or for the lease to end.
func (w *localWaiter) await() (*holding.Hold, error) {
	if w.w.BecameHead != nil && w.ended == nil {
		w.becomeHead()
	}
	if w.ended != nil {
		return nil, w.ended
	}
	if w.w.Dismissed || w.w.Queue.BusyUntil.IsZero() {
		return nil, nil
	}
	err := w.sleep()
	if w.a.WaitQueues.DisableHandoff(w.w) {
		w.given = <-w.w.Handoff
	}
	if err != nil || w.given == nil || w.a.until.Err() != nil {
		return nil, err // leave gives back what was handed over too late
	}
	if w.w.Queue.BusyUntil.IsZero() {
		// A message came at the same moment, and is still to be answered with a question. The next head does not ask while the
		// lock may be handed over again: who asks cannot be handed anything.
		w.w.Queue.BusyUntil = time.Now().Add(holding.HandoffWindow)
	}
	w.a.span.Event(tracing.EventHandOver)
	h := w.given
	w.given = nil
	return h, nil
}

// sleep waits at the head of the line.
func (w *localWaiter) sleep() error {
	a, l := w.a, w.w.Queue
	a.WaitQueues.MarkWaiting(w.w)
	a.ScheduleScan()
	if l.Sub == nil {
		l.Sub = a.PubSub.Subscribe(a.lock.driver.Channel(a.lock.resource.Key, ""))
		a.span.Event(tracing.EventSubscribe)
	}
	if err := l.Sub.Err(); err != nil { // the head before has taken the wake-up along
		return fmt.Errorf("subscribe to the pub/sub channel: %w", err)
	}
	most := backend.FallbackPollInterval - rand.N(backend.FallbackPollInterval/10)
	timer := time.NewTimer(min(max(time.Until(l.BusyUntil)+rand.N(backend.MinPollInterval), backend.MinPollInterval), most))
	defer timer.Stop()
	a.WaitQueues.EnableHandoff(w.w)
	select {
	case w.given = <-w.w.Handoff: // nil: it was too late for that, so ask
		a.WaitQueues.DisableHandoff(w.w)
		return nil
	case <-l.Sub.Wake():
		a.span.Event(tracing.EventWakeUp)
		if err := l.Sub.Err(); err != nil {
			return fmt.Errorf("subscribe to the pub/sub channel: %w", err)
		}
	case <-timer.C:
	case <-a.until.Done():
		return a.waitError(w.known())
	case <-a.Closed:
		return locking.ErrClosed
	}
	l.BusyUntil = time.Time{} // the head asks, also if that is another one by then
	return nil
}

// leave gives back what was handed over when nobody waited any more. Only the first call does anything.
func (w *localWaiter) leave(h *holding.Hold) {
	if w.left {
		return
	}
	w.left = true
	if h == nil {
		w.giveUp()
		if w.w.BecameHead == nil && !w.w.Dismissed && w.a.lock.resource.Sharing == holding.Counted {
			w.w.Queue.BusyUntil = time.Time{} // too few were free for this head; the next one may want fewer
		}
	}
	if w.a.WaitQueues.Leave(w.w) {
		w.given = <-w.w.Handoff
	}
	if w.given != nil {
		w.given.End(holding.Unlocked)
	}
}
