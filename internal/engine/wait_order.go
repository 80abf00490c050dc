package engine

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/relay"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// This file lets a waiter whose request is about to time out pass its turn to a newer one.
// waitline/order.go has the rule. Exclusion does not depend on it, because it only decides
// which caller makes the next attempt, with an owner of its own.

// recordTimeout reports to the queue if the waiter gives up because its context has ended, or
// has hardly any time left. The end of a wait alone does not count, because that does not
// limit the work.
func (w *localWaiter) recordTimeout() {
	defer func() { _ = recover() }() // a panic in the context must not keep it in the queue
	err := w.a.ctx.Err()
	if err == nil && !w.isNearDeadline() {
		return
	}
	canceled := errors.Is(err, context.Canceled)
	w.entry.RecordTimeout(canceled)
	if canceled && w.waited && w.cutShort {
		// If several requests are canceled per round trip, no attempt returns a hold. A waiter
		// with a deadline gives way in time instead, unless Redis stalls.
		w.entry.RecordTurn(waitline.TimedOut, 0)
	}
}

// isNearDeadline reports whether the wait is over, and the context ends soon after it.
func (w *localWaiter) isNearDeadline() bool {
	deadline, limited := w.a.ctx.Deadline()
	waitEnd, _ := w.a.waitCtx.Deadline()
	return limited && (w.timeliness == gaveWay || !time.Now().Before(waitEnd)) &&
		deadline.Sub(waitEnd) < w.entry.Waited()/4
}

// minWork is how long a context must outlive the acquisition to count as that of the work.
const minWork = time.Millisecond

// watchWork reports to the queue whether the request outlasts h.
func (w *localWaiter) watchWork(h *holding.Hold) {
	defer func() { _ = recover() }() // a panic in the context must not leak the hold
	entry, done := w.entry, w.a.ctx.Done()
	if done == nil {
		return
	}
	waited, acquired, allowed := entry.Waited(), time.Now(), never
	if deadline, limited := w.a.ctx.Deadline(); limited {
		allowed = deadline.Sub(acquired)
	}
	var endedAfter atomic.Int64 // 0 until the end of ctx has been noticed
	// The watchdog may end the hold, and so call stop.
	stop := context.AfterFunc(relay.Wrap(w.a.ctx), func() { endedAfter.Store(int64(max(time.Since(acquired), 1))) })
	h.Watch(func(used bool) {
		stop()
		t := turnTimes{waited: waited, held: time.Since(acquired), allowed: allowed}
		t.worked = cmp.Or(time.Duration(endedAfter.Load()), t.held)
		select {
		case <-done:
			t.ended = true
		default:
		}
		if used || t.ended {
			turn, ago := t.classify()
			entry.RecordTurn(turn, ago)
		}
	})
}

// turnTimes describe a hold that has ended. All but waited count from its acquisition.
type turnTimes struct {
	waited  time.Duration
	held    time.Duration
	allowed time.Duration // until the context's deadline
	worked  time.Duration // until the end of the context or the hold, whichever came first
	ended   bool          // the context is done
}

// classify returns how the request fared, and how long before the hold it ended.
func (t turnTimes) classify() (turn waitline.Turn, ago time.Duration) {
	left, ago := t.allowed-t.worked, t.held-t.worked
	switch {
	case t.worked >= t.waited: // no order would have given it much more time
		return waitline.Completed, 0
	case (t.allowed - t.held).Abs() < t.waited/64:
		// The work has probably stopped for the deadline, through a parent of the context or a
		// child with a small margin.
		return waitline.TimedOut, 0
	case !t.ended:
		return waitline.Completed, 0
	case left <= 0:
		return waitline.TimedOut, ago
	case t.worked <= minWork: // the context limits only the wait
		return waitline.CanceledByCaller, ago
	case left < 8*t.waited: // passing over such callers on suspicion could make them time out
		return waitline.CanceledByCaller, ago
	}
	return waitline.Canceled, ago
}

// yield makes the head a Follower again if a newer waiter should make the attempt that is
// due, and reports whether it did. That waiter inherits the place in the advisory queue.
func (w *localWaiter) yield() bool {
	if !w.waited || !w.entry.ShouldYield() {
		return false
	}
	w.withdraw()
	w.role = w.entry.Yield()
	return w.role == waitline.Follower
}
