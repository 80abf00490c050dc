package holding

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/locking"
)

// A Cause is why holds end. It decides what their users are told, and what becomes of the lock in Redis.
//
//	cause     who ends them with it                                   Err          in Redis
//	Unlocked  Unlock, once the release has gone out; who acquires     ErrUnlocked  released; or kept, and handed over to
//	          several locks and gives one back                                     the next caller of this client
//	Lost      a renewal, an Extend, a re-entry or a release that      ErrLost      released in the background, if there
//	          finds another owner or none                                          may be anything left
//	          another member of a multi lock that is lost             ErrUnlocked; who re-enters is told ErrLost
//	Lapsed    the clock, when the trust window is over, of this       ErrLost      kept for as long as somebody has asked
//	          lock or of another member                                            for a lease, or until Unlock; then released
//	Closed    Close, of this client or of another member's            ErrClosed    left to its lease, or to Unlock
type EndReason uint8

// The causes.
const (
	Unlocked EndReason = iota
	Lost
	Expired
	Closed
)

// Errs are what users are told.
var EndErrors = [...]error{Unlocked: locking.ErrUnlocked, Lost: locking.ErrLost, Expired: locking.ErrLost, Closed: locking.ErrClosed}

// End ends the hold without its Unlock. Other holds of its owner go on; but if it was the last one, and is released, whoever
// re-enters the owner is told the cause.
func (h *Hold) End(why EndReason) {
	o := h.owner
	if why == Unlocked || why == Lost {
		(&release{h: h, vain: why == Unlocked}).drop(why)
		return
	}
	o.mu.Lock()
	h.renews = false
	ended := h.life.End(EndErrors[why])
	if why == Expired {
		h.expired = h.expired || ended && !h.kept.IsZero()
		o.distrust()
	}
	o.schedule()
	o.mu.Unlock()
	if ended {
		h.life.NotifyEnded(&o.mu, h)
	}
	_ = o.EndCause() // maybe none of its holds is trusted any more
}

// distrust ends the trust window of an owner whose holds are all lost, one after the other, though it is
// not. Under o.mu.
func (o *Owner) distrust() {
	if o.ended == nil && len(o.holds) > 0 && !slices.ContainsFunc(o.holds, func(h *Hold) bool { return h.life.Err != locking.ErrLost }) {
		o.trusted = time.Now()
	}
}

// End ends the owner with all its holds, if it has not ended. Copies of its acquire that may still arrive are undone, unless
// an undo has been started that does it.
func (o *Owner) End(why EndReason) {
	o.mu.Lock()
	ended := o.end(why, time.Now())
	o.mu.Unlock()
	o.tell(ended)
	o.undoLate()
	if why == Lost && ended != nil && o.Weight > 0 {
		o.StartRollback() // one of its permits may be gone, and the others there; or the semaphore, and its permits count when it is set anew
	}
}

// end is End under o.mu. Those holds that it returns must be told outside.
func (o *Owner) end(why EndReason, now time.Time) (ended []*Hold) {
	if o.ended != nil {
		return nil
	}
	o.ended = EndErrors[why]
	inner := len(o.holds) > 0 // whose Unlock is under way: others of the owner should have kept the lock
	var kept []*Hold          // still owe an Unlock: they have asked for a longer lease than until now
	ended = o.holds[:0]
	for _, h := range o.holds {
		if h.least != 0 {
			o.keep(epoch.Add(h.least))
		}
		if why == Expired {
			h.expired = !h.kept.IsZero()
			if now.Before(h.kept) {
				kept = append(kept, h)
			}
		}
		if h.life.End(o.ended) {
			ended = append(ended, h)
		}
	}
	if o.holds = kept; len(kept) > 0 {
		o.schedule()
	} else {
		o.Watchdog.Remove(&o.entry)
	}
	if l := o.leaving; l != nil {
		cause := o.ended
		if cause == locking.ErrLost && (why != Lost || !inner) { // maybe it was this release: that is its Unlock's to say
			cause = locking.ErrUnlocked
		}
		if l.life.End(cause) {
			ended = append(ended, l)
		}
	}
	return ended
}

// tell tells of the end of holds, under no mutex.
func (o *Owner) tell(ended []*Hold) {
	if slices.ContainsFunc(ended, func(h *Hold) bool { return h.life.Err == locking.ErrLost }) {
		o.LogLost(o.Name, o.ID)
	}
	for _, h := range ended {
		h.life.NotifyEnded(&o.mu, h)
	}
}

// Lapsed is called when the trust window has passed: every hold is lost, and nothing is renewed any more. What may
// still be ours in Redis is released in the background, now or when the last lease is over that a hold has asked
// for: a lock is kept for as long as somebody wanted it. Lapsed is called again then.
func (o *Owner) Lapsed() {
	now := time.Now()
	o.mu.Lock()
	if o.ended == nil && now.Before(o.trusted) { // confirmed a moment ago
		o.mu.Unlock()
		return
	}
	release := o.ended == nil
	ended := o.end(Expired, now)
	release = release || len(o.holds) > 0
	over := !now.Before(o.keptUntil())
	if over {
		o.holds = nil
	}
	o.mu.Unlock()
	o.tell(ended)
	if over && release {
		o.StartRollback()
	}
}

// Close ends the holds that still owe an Unlock, and counts them. Nothing is renewed any more.
func (o *Owner) Close() (open int) {
	o.mu.Lock()
	o.closed = true
	var ended []*Hold
	if o.ended == nil {
		o.Watchdog.Remove(&o.entry)
		for _, h := range o.holds {
			if h.life.End(locking.ErrClosed) {
				ended = append(ended, h)
			}
		}
	}
	o.mu.Unlock()
	o.tell(ended)
	return len(ended)
}
