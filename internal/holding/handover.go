package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/locking"
)

// HandOverTime bounds for how long the callers of one client pass a lock on among themselves,
// counted from the answer to the acquire that they owe it to.
const HandoffWindow = time.Millisecond

// handOver gives the lock to the caller of this client who waits for it next, without asking
// Redis, and tells whether it did. This is lock cohorting (Dice, Marathe, Shavit: Lock Cohorting,
// PPoPP 2012): a lock that stays within the client costs no round trip, and what that costs the callers of
// other clients is bounded by time.
//
// For Redis nothing happens: one owner has the lock. Here the next hold has an owner of its own,
// which goes on with the id, the trust window and the renewal. The one before has ended, so no
// context of it can re-enter.
func (h *Hold) handOff() bool {
	o := h.owner
	if o.Sharing != ExclusiveHandoff || !o.WaitQueues.AcceptsHandoff(o.QueueName) {
		return false
	}
	o.mu.Lock()
	may := o.handsOver(h, time.Now()) // otherwise nobody is woken in vain; Bequeath decides
	o.mu.Unlock()
	if !may || !o.WaitQueues.HandOff(o.QueueName, h) {
		return false
	}
	h.life.EndUnlock(&o.mu)
	h.life.NotifyEnded(&o.mu, h) // only now: a tracer may take its time, or panic
	return true
}

// handsOver tells whether the hold may be handed over now. Under o.mu.
//
// What has a lease of its own is not handed over, because that counts from its own acquire; nor what Redis is to keep; nor is an
// owner of which an acquire or a release is in flight, or may still come: it would change what the next one has.
func (o *Owner) handsOver(h *Hold, now time.Time) bool {
	return len(o.holds) == 1 && o.holds[0] == h && h.renews && o.lease == o.Lease && h.least == 0 && o.keeping == nil && !o.reserved && !o.undone && len(o.late) == 0 &&
		now.Before(o.handUntil) && now.Before(o.trusted) && o.Running.Err() == nil
}

// Bequeath makes the hold that follows this one, with an owner of the same id, and ends this one. It is nil if that is not
// possible any more, or if the lock would be renewed for another lease.
func (h *Hold) NewSuccessor(r *Resource, ask locking.Acquire) *Hold {
	o := h.owner
	if r.Lease != o.Lease {
		return nil
	}
	heir := &Owner{Resource: r, ID: o.ID}
	next := heir.NewHold(r, ask)
	heir.single[0] = next
	heir.holds = heir.single[:1]
	now := time.Now()
	next.owner, next.count, next.sent = heir, 1, now.Sub(epoch)

	o.mu.Lock()
	if !o.handsOver(h, now) {
		o.mu.Unlock()
		return nil
	}
	heir.trusted, heir.renewed, heir.lease, heir.early, heir.handUntil = o.trusted, o.renewed, o.lease, o.early, o.handUntil
	o.end(Unlocked, now) // in one step: now nobody but the heir releases what has this id
	o.mu.Unlock()
	if h.life.carried {
		_ = h.life.Cause(&o.mu) // its contexts end before the next caller begins
	}

	heir.mu.Lock()
	defer heir.mu.Unlock()
	heir.schedule() // were a renewal under way, its answer is not heard any more, and another one is due at once
	return next
}
