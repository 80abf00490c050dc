package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
)

// This file supports read/write locks. Their two sides share one key but have separate
// owners.

// oppositeOwner returns the owner in the caller's context that holds the opposite side of
// the lock, or nil.
func (a *acquisition) oppositeOwner() *holding.Owner {
	key := holding.ContextKey{Backend: a.Backend, Key: a.lock.resource.Key, Side: a.lock.rwDriver.Opposite().Side}
	o, _ := a.ctx.Value(key).(*holding.Owner)
	if o == nil || o.EndCause() != nil || o.Count() == 0 {
		return nil
	}
	return o
}

// wouldSelfDeadlock reports whether the caller holds the opposite side, and that hold
// excludes the side that it is requesting.
func (a *acquisition) wouldSelfDeadlock() bool {
	return a.lock.rwDriver != nil && !a.lock.rwDriver.Opposite().CanHoldBoth && a.oppositeOwner() != nil
}

// callInfo describes this call to the driver.
func (a *acquisition) callInfo() CallInfo {
	began := a.began
	if a.waiter != nil && !a.waiter.entry.Dismissed {
		// The head makes its attempts on behalf of the whole queue, so it reports the
		// longest wait.
		if oldest := a.WaitQueues.OldestWait(a.waiter.entry.Queue); !oldest.IsZero() && oldest.Before(began) {
			began = oldest
		}
	}
	c := CallInfo{Waits: !a.singleAttempt, Waited: time.Since(began)}
	if w := a.waiter; w != nil {
		c.Queued = w.ticket != nil
		// A dismissed reader enters together with the head of its local queue. If it
		// yielded instead, each new head would dismiss all the others again.
		c.Waits = !w.entry.Dismissed
	}
	if o := a.oppositeOwner(); o != nil {
		c.OppositeOwner = o.ID
	}
	return c
}
