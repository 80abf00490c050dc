package engine

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// This file lets a waiter whose request is about to time out pass its turn to a newer one.
// waitline/order.go has the rule. Exclusion does not depend on it, because it only decides
// which caller makes the next attempt, with an owner of its own.

// requestTimedOut reports whether the waiter gives up because its context has ended, or has
// hardly any time left. The end of a wait alone does not count, because that does not limit
// the work. A panic in the context must not keep the waiter from leaving its queue.
func (w *localWaiter) requestTimedOut() bool {
	defer func() { _ = recover() }()
	a := w.a
	if a.ctx.Err() != nil {
		return true
	}
	deadline, limited := a.ctx.Deadline()
	waitEnd, _ := a.waitCtx.Deadline()
	return limited && (w.timeliness == gaveWay || !time.Now().Before(waitEnd)) &&
		deadline.Sub(waitEnd) < a.engine.Client.WaitQueues.Waited(w.entry)/4
}

// minWork is how long a context must outlive the acquisition to count as that of the work.
const minWork = time.Millisecond

// watchWork reports to the queue if the end of the request stops the work under h. The
// waiters of an overloaded semaphore all acquire just in time, so none times out in the queue.
//
// A context may also limit only the wait. Its end therefore counts only if the hold ends
// soon afterwards, and if the request has spent most of its time waiting.
func (w *localWaiter) watchWork(h *holding.Hold) {
	defer func() { _ = recover() }() // a panic in the context must not leak the hold
	entry, queues := w.entry, &w.a.engine.Client.WaitQueues
	done := w.a.ctx.Done()
	if done == nil {
		return
	}
	waited, acquired := queues.Waited(entry), time.Now()
	var endedAfter atomic.Int64 // 0 until the end of ctx has been noticed
	stop := context.AfterFunc(w.a.ctx, func() { endedAfter.Store(int64(max(time.Since(acquired), 1))) })
	h.OnEnd(func(holding.MemberHold, error) {
		stop()
		select {
		case <-done:
			held := time.Since(acquired)
			if work := cmp.Or(time.Duration(endedAfter.Load()), held); work > max(held/2, minWork) && held < waited {
				queues.RecordInterruption(entry)
			}
		default:
		}
	})
}

// yield makes the head a Follower again if a newer waiter should make the attempt that is
// due, and reports whether it did. That waiter inherits the place in the advisory queue.
func (w *localWaiter) yield() bool {
	queues := &w.a.engine.Client.WaitQueues
	if !w.waited || !queues.ShouldYield(w.entry) {
		return false
	}
	w.withdraw()
	w.role = queues.Yield(w.entry)
	return w.role == waitline.Follower
}
