package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// What follows is for locks with two sides: of one key, and with owners apart.

// beside is the owner of the lock's other side that the caller's context carries, if it has that.
func (a *acquisition) beside() *holding.Owner {
	key := holding.ContextKey{Backend: a.Backend, Key: a.lock.resource.Key, Side: a.lock.sided.Opposite().Side}
	o, _ := a.ctx.Value(key).(*holding.Owner)
	if o == nil || o.EndCause() != nil || o.Count() == 0 {
		return nil
	}
	return o
}

// waitsForItself tells whether the caller has the other side, beside which this one is not to be had.
func (a *acquisition) waitsForItself() bool {
	return a.lock.sided != nil && !a.lock.sided.Opposite().CanHoldBoth && a.beside() != nil
}

// call is what the driver has to know of this one.
func (a *acquisition) call() CallInfo {
	began := a.began
	if a.line != nil && !a.line.w.Dismissed { // it asks for those behind it, too
		if oldest := a.WaitQueues.OldestWait(a.line.w.Queue); !oldest.IsZero() && oldest.Before(began) {
			began = oldest
		}
	}
	c := CallInfo{Waits: !a.single, Waited: time.Since(began)}
	if o := a.beside(); o != nil {
		c.OppositeOwner = o.ID
	}
	return c
}

// lineName is the line to wait in. Who has the other side has one of his own: before the others in theirs he would wait for himself.
func (a *acquisition) lineName() waitline.Name {
	name := a.lock.resource.QueueName
	if a.lock.sided != nil {
		if o := a.beside(); o != nil {
			name.Side += waitline.Side(" beside " + o.ID)
		}
	}
	return name
}
