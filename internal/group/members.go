package group

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// MemberError wraps err with the lock's name, for a hold that is a member of a multi
// lock's hold.
func (h *Hold) MemberError(err error) error { return h.group.MemberError(err) }

// OnEnd arranges for fn to be called with the hold and the cause when the hold ends, or
// immediately if it already has. After a loss, fn may be called repeatedly and concurrently.
// Call OnEnd at most once, before the hold is shared.
func (h *Hold) OnEnd(fn func(h holding.MemberHold, cause error)) {
	h.mu.Lock()
	h.notifyParent = fn
	h.mu.Unlock()
	h.life.OnEnd(&h.mu, h, fn)
}

// End ends the hold and its members without a call to Unlock.
func (h *Hold) End(reason holding.EndReason) {
	released := reason == holding.Unlocked || reason == holding.Lost
	ended := h.MarkEnded(holding.EndErrors[reason], released)
	if !ended && !released {
		return
	}
	for _, m := range slices.Backward(h.LiveMembers()) {
		m.End(reason) // a member that stays locked moves to h.unreleased
	}
	if ended {
		h.notifyEnded()
	}
}

// MarkEnded ends the hold and cancels its contexts, and reports whether the hold was
// still live. It leaves ending the members to the caller. released means that the caller
// is about to release them, so the hold must not react when they end.
func (h *Hold) MarkEnded(cause error, released bool) bool {
	h.mu.Lock()
	h.releasing = h.releasing || released
	ended := h.life.End(cause)
	h.mu.Unlock()
	_ = h.life.Cause(&h.mu) // cancels the hold's contexts before anything is released
	return ended
}

// NeedsRelease reports whether any member has ended but may still be locked in Redis.
func (h *Hold) NeedsRelease() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.unreleased) > 0
}

// Commit implements [holding.MemberHold]. Join commits the members that arrive later.
func (h *Hold) Commit() {
	var end time.Time
	if h.required < len(h.group.Parts) { // otherwise no member can join
		end = time.Now().Add(holding.LeaseTrustedUntil(h.TrustedUntil()))
	}
	h.mu.Lock()
	// An inherited maximum hold time limits the extension of a provisional hold. Members
	// that join from now on would trust all of it.
	if end.Before(h.extendedUntil) {
		h.extendedUntil = end
	}
	h.committed = true
	members := h.members
	h.mu.Unlock()
	for _, m := range members {
		m.Commit()
	}
}

// LeftToExpire implements [holding.MemberHold].
func (h *Hold) LeftToExpire() bool { return h.life.LeftToExpire() }

// MarkInUse implements [holding.MemberHold]. It marks the members too, because each checks
// its own fixed lease. Join marks those that arrive later.
func (h *Hold) MarkInUse() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.life.InUse() {
		return
	}
	if h.life.MarkInUse() {
		h.logLoss(h.life.Err)
	}
	for _, member := range h.members {
		member.MarkInUse()
	}
}

// unlockAll releases members concurrently and returns an error or nil for each. Single
// locks go through [holding.UnlockAll], which defines required and sufficient. Quorum
// holds are unlocked separately. They occur only in a multi lock's hold, so if there are
// any, all members must be released.
func unlockAll(ctx context.Context, members []holding.MemberHold, required, sufficient int) []error {
	singles := make([]*holding.Hold, 0, len(members))
	var groups map[int]chan error
	for i, m := range members {
		switch m := m.(type) {
		case *holding.Hold:
			singles = append(singles, m)
		case *Hold:
			if groups == nil {
				groups = map[int]chan error{}
			}
			done := make(chan error, 1)
			ctx := backend.FanOutContext(ctx, len(groups))
			groups[i] = done
			go func() { done <- m.Unlock(ctx) }() // bounded by Unlock's timeout
		}
	}
	if groups == nil {
		return holding.UnlockAll(ctx, singles, required, sufficient)
	}
	singleErrs := holding.UnlockAll(ctx, singles, len(singles), len(singles))
	errs := make([]error, len(members))
	for i := range members {
		if done := groups[i]; done != nil {
			errs[i] = <-done
		} else {
			errs[i], singleErrs = singleErrs[0], singleErrs[1:]
		}
	}
	return errs
}

// Has reports whether m is a live member of the hold.
func (h *Hold) Has(m *engine.Lock) bool {
	return slices.ContainsFunc(h.LiveMembers(), m.Owns)
}

// InGroup reports whether m belongs to the hold's group, whether or not it is held.
func (h *Hold) InGroup(m *engine.Lock) bool { return slices.ContainsFunc(h.group.Locks, m.Same) }

// Join adds m, a hold of lock l, and reports whether it did. It refuses if the hold has
// ended, is being released, or already has l. The caller must then release m.
func (h *Hold) Join(l *engine.Lock, m holding.MemberHold) bool {
	// Expired members must be removed first. Otherwise the new member could complete a
	// majority that has already been lost.
	h.checkExpiry()
	h.mu.Lock()
	ok := h.life.Err == nil && !h.releasing && !slices.ContainsFunc(h.members, l.Owns)
	if ok {
		h.members = append(h.members, m)
		h.latest = append(slices.DeleteFunc(slices.Clone(h.latest), l.Owns), m)
		delete(h.unanswered, l)
	}
	committed, inUse, work := h.committed, h.life.InUse(), h.work
	h.mu.Unlock()
	if !ok {
		return false
	}
	if committed {
		m.Commit()
	}
	if inUse {
		m.MarkInUse()
	}
	if work != nil {
		m.(holding.WorkHold).SetWork(work)
	}
	m.OnEnd(h.memberEnded)
	if time.Now().Before(h.ExtendedUntil()) {
		go h.extendLateMember(m) // bounded by the member's end and ReplyTimeout
	}
	return true
}

// extendLateMember extends a member that missed an Extend. Otherwise it would expire early
// and leave the hold with only the members that confirmed that Extend.
func (h *Hold) extendLateMember(m holding.MemberHold) {
	ctx, cancel := context.WithTimeout(context.Background(), backend.ReplyTimeout)
	defer cancel()
	_ = holding.ExtendUntil(ctx, m, h.ExtendedUntil())
}

// SetKeeper registers stop, which stops the hold's keeper and is called when the hold
// ends. It reports whether the hold is still live.
func (h *Hold) SetKeeper(stop func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopKeeper = stop
	return h.life.Err == nil
}

// TrackUnanswered records that the hold may have l locked in Redis until the given time,
// because an acquire was sent without a reply. By then the member will have joined, been
// rolled back or expired. Until then, Unlock must not count it as free. A time that has
// passed clears the record. A member that has joined meanwhile gets none.
func (h *Hold) TrackUnanswered(l *engine.Lock, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trackUnansweredLocked(l, until)
}

// trackUnansweredLocked is TrackUnanswered for callers that hold h.mu.
func (h *Hold) trackUnansweredLocked(l *engine.Lock, until time.Time) {
	if !time.Now().Before(until) || slices.ContainsFunc(h.members, l.Owns) {
		delete(h.unanswered, l)
		return
	}
	if h.unanswered == nil {
		h.unanswered = map[*engine.Lock]time.Time{}
	}
	h.unanswered[l] = until
}

// CountUnanswered returns the number of locks that the hold does not have but may still
// have locked in Redis.
func (h *Hold) CountUnanswered() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, until := range h.unanswered {
		if time.Now().Before(until) {
			n++
		}
	}
	return n
}
