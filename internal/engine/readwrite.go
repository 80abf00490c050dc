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
	key := holding.ContextKey{Backend: a.backend, Key: a.lock.resource.Key, Side: a.lock.traits.ReadWrite.Opposite}
	o, _ := a.ctx.Value(key).(*holding.Owner)
	if o == nil || o.EndCause() != nil || o.Count() == 0 {
		return nil
	}
	return o
}

// wouldSelfDeadlock reports whether the caller holds the opposite side, and that hold
// excludes the side that it is requesting.
func (a *acquisition) wouldSelfDeadlock() bool {
	return a.lock.traits.ReadWrite != nil && !a.lock.traits.ReadWrite.CanHoldBoth && a.oppositeOwner() != nil
}

// waitsIfBusy reports whether the call waits for this lock if the next attempt finds it
// busy. Outside Claim.Wait, a multi lock may go on to wait for another member instead.
func (a *acquisition) waitsIfBusy() bool {
	return !a.singleAttempt && (!a.isClaim() || a.waiter != nil || a.polling)
}

// callInfo describes this call to the driver.
func (a *acquisition) callInfo() CallInfo {
	c := CallInfo{Waits: !a.singleAttempt, Waited: time.Since(a.began)}
	if a.lock.traits.ReadWrite.MarksWaiters {
		c.Waits = a.waitsIfBusy()
	}
	if w := a.waiter; w != nil {
		c.Queued = w.getsEntry()
		// A reader that has waited enters together with the head that admitted it. If it
		// yielded instead, each new head would admit all the others again.
		c.Waits = !w.isAdmittedByHead() && !a.watch.overtakes()
	}
	if o := a.oppositeOwner(); o != nil {
		c.OppositeOwner = o.ID
	}
	return c
}
