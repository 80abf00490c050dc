package holding

import "time"

// This file decides whether the end of a fixed lease is reported as a loss.
//
// A program may leave a lease to expire on purpose, for example to limit a rate, or because
// another process releases the permits. The hold ends with ErrLost all the same, but it is
// logged and counted only if the program shows that it relies on the hold: by obtaining its
// context or Done channel, or by calling Unlock or Extend after the expiry. The same applies
// if a permit with an ID and a fixed lease is gone earlier, because the client cannot
// distinguish another process's release from a data loss.

// leaseRanOut reports whether the passing of the trust window is the planned end of h's
// fixed lease. A reader's window can pass earlier; see reliableTTL. o.mu must be held.
func (o *Owner) leaseRanOut(h *Hold, now time.Time) bool {
	return !h.renews && (o.Resource.Sharing != Shared || !now.Before(o.leasedUntil))
}

// Expire is End for a hold whose fixed lease has expired.
func (l *Lifecycle) Expire(cause error) bool {
	if l.Err == nil {
		l.leftToExpire = !l.inUse
	}
	return l.End(cause)
}

// LeftToExpire reports whether the hold's lease expired while nothing relied on the hold.
// Call it only after the hold has ended.
func (l *Lifecycle) LeftToExpire() bool { return l.leftToExpire }

// MarkInUse records that the program relies on the hold. If the hold was left to expire,
// the first call counts the loss and returns true. The mutex must be held.
func (l *Lifecycle) MarkInUse() (unreported bool) {
	unreported = l.leftToExpire && !l.inUse
	l.inUse = true
	if unreported {
		l.span.CountLost()
	}
	return unreported
}

// InUse reports whether MarkInUse has been called. The mutex must be held.
func (l *Lifecycle) InUse() bool { return l.inUse }

// LeftToExpire implements MemberHold.
func (h *Hold) LeftToExpire() bool { return h.lifecycle.LeftToExpire() }

// MarkInUse implements MemberHold.
func (h *Hold) MarkInUse() {
	o := h.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	if h.lifecycle.inUse {
		return
	}
	if h.lifecycle.MarkInUse() {
		h.logLoss()
	}
	o.countReliance()
	// Rescheduling a renewal that is in flight would send it again.
	if o.needsCheck() && !o.restoresSharedTTL() && !o.wantsRenewal(o.renewedAt.Add(o.renewalInterval())) {
		o.schedule()
	}
}
