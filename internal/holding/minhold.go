package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/lockdelay"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A minHold is the minimum hold time of an owner, from WithMinHold or a lock delay: Redis
// must keep the lock until then, even after the last Unlock.
type minHold struct {
	passOn        PassOnFunc // the lock type's
	until         time.Time
	isLockDelay   bool   // until is the end of a lock delay
	placeholderID string // the ID that holds the lock after the last Unlock
	passedOn      bool   // Redis has confirmed the move to placeholderID
	// delay is set if callers can recognize the placeholder as a lock delay. One that begins
	// during WithMinHold must look like a holder instead.
	delay *lockdelay.Delay
}

// extendMinHold makes the minimum hold time last at least until the given time. o.mu must
// be held.
func (o *Owner) extendMinHold(until time.Time) {
	if o.minHold == nil {
		o.minHold = &minHold{passOn: o.Resource.PassOn}
	}
	k := o.minHold
	if k.placeholderID == "" || k.delay != nil && time.Now().Before(until) {
		k.placeholderID, k.delay = o.Resource.NewOwner(0).ID, nil
	}
	if until.After(k.until) {
		k.until, k.isLockDelay = until, false
	}
}

// SetMinHold makes Redis keep the lock for at least d from now, however the owner ends.
func (o *Owner) SetMinHold(d time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.extendMinHold(time.Now().Add(d))
}

// finalOp returns the operation that an owner without holds sends. Normally that is a
// release. During the minimum hold time it is a PassOn to a placeholder ID that no client
// trusts, renews or rolls back.
//
// Once Redis has confirmed the PassOn, finalOp returns releases again. They clean up
// after unanswered acquires and cannot affect the placeholder. If a delayed acquire is
// followed by a delayed duplicate of the PassOn, the lock is kept once more, but for no
// longer than the minimum hold time.
func (o *Owner) finalOp(publish string) script.Op {
	o.mu.Lock()
	defer o.mu.Unlock()
	if k := o.minHold; k != nil && !k.passedOn {
		if op, lasts := k.op(o.Resource.Key, o.ID, publish); lasts {
			return o.KeepValue(op)
		}
	}
	return o.KeepValue(o.Resource.Driver.Release(o.Resource.Key, o.ID, 0, publish))
}

// op returns the PassOn for the rest of the minimum hold time, or false if that has passed.
// Every lease covers WithMinHold, but a lock delay may outlast the lease.
func (k *minHold) op(key, owner, publish string) (op script.Op, lasts bool) {
	switch rest := time.Until(k.until); {
	case rest <= 0:
		return op, false
	case k.isLockDelay:
		op = k.passOn(key, owner, k.placeholderID, rest+placeholderMargin, Exactly, publish)
		if k.delay != nil {
			op = k.delay.Guard(op)
		}
		return op, true
	default:
		return k.passOn(key, owner, k.placeholderID, rest, AtMost, publish), true
	}
}

// recordFinalReply records whether the reply to finalOp confirms a PassOn.
func (o *Owner) recordFinalReply(reply ReleaseReply) {
	if !reply.PassedOn {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	k := o.minHold // nil after a GiveAway without a minimum hold time
	if k == nil || k.passedOn {
		return
	}
	k.passedOn = true
	if k.isLockDelay && !o.transferring {
		o.scheduleDelayEnd()
	}
}
