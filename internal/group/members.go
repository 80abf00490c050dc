package group

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// MemberError says which of a multi lock's members an error is about.
func (h *Hold) MemberError(err error) error { return h.group.MemberError(err) }

// OnEnd has told called with the hold and the cause once it has ended, at once if it has. Call it
// once, before anybody else has the hold.
func (h *Hold) OnEnd(told func(h holding.MemberHold, cause error)) {
	h.mu.Lock()
	h.isPart = true
	h.mu.Unlock()
	h.life.OnEnd(&h.mu, h, told)
}

// End ends the hold without its Unlock, and its members with it.
func (h *Hold) End(why holding.EndReason) {
	released := why == holding.Unlocked || why == holding.Lost
	ended := h.Forgo(holding.EndErrors[why], released)
	if !ended && !released {
		return
	}
	for _, m := range slices.Backward(h.Living()) {
		m.End(why) // one that remains is among the ending ones then
	}
	if ended {
		h.tell()
	}
}

// Forgo ends the hold, and tells whether it did. Its members are still to be ended; released: that does not concern the hold any
// more.
func (h *Hold) Forgo(cause error, released bool) bool {
	h.mu.Lock()
	h.leaving = h.leaving || released
	ended := h.life.End(cause)
	h.mu.Unlock()
	_ = h.life.Cause(&h.mu) // its contexts end before anything is released
	return ended
}

// Remains tells whether some of its members have ended, but may still be in Redis.
func (h *Hold) NeedsRelease() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ending) > 0
}

// unlockAll releases members, each group by itself and the others together, see holding.UnlockAll. Where there are
// groups, all have to be released.
func unlockAll(ctx context.Context, members []holding.MemberHold, least, enough int) []error {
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
			groups[i] = done
			go func() { done <- m.Unlock(ctx) }() // ends within Unlock's limit
		}
	}
	if groups == nil {
		return holding.UnlockAll(ctx, singles, least, enough)
	}
	left := holding.UnlockAll(ctx, singles, len(singles), len(singles))
	errs := make([]error, len(members))
	for i := range members {
		if done := groups[i]; done != nil {
			errs[i] = <-done
		} else {
			errs[i], left = left[0], left[1:]
		}
	}
	return errs
}

// IsKept tells whether a keeper looks after the hold.
func (h *Hold) IsKept() bool {
	h.look()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keeper != nil && h.life.Err == nil && !h.leaving
}

// Has tells whether the hold has this member.
func (h *Hold) Has(m *engine.Lock) bool {
	return slices.ContainsFunc(h.Living(), m.Owns)
}

// MayHave tells whether a lock is one of the group's.
func (h *Hold) MayHave(m *engine.Lock) bool { return slices.ContainsFunc(h.group.Locks, m.Same) }

// Join takes one more member into the hold, unless it has ended or has that one.
func (h *Hold) Join(l *engine.Lock, m holding.MemberHold) bool {
	h.look() // members whose time is over do not count: then the hold is over, not completed
	h.mu.Lock()
	ok := h.life.Err == nil && !h.leaving && !slices.ContainsFunc(h.members, l.Owns)
	if ok {
		h.members = append(h.members, m)
		h.latest = append(slices.DeleteFunc(slices.Clone(h.latest), l.Owns), m)
		delete(h.maybe, l)
	}
	lease := time.Until(h.extended)
	h.mu.Unlock()
	if ok {
		m.OnEnd(h.memberEnded)
	}
	if ok && lease >= time.Millisecond {
		go catchUp(m, lease) // ends with the member, or the limit of an answer
	}
	return ok
}

// catchUp extends a member that has joined after Extend; otherwise the hold would be left with those that had been
// there.
func catchUp(m holding.MemberHold, lease time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), backend.ReplyTimeout)
	defer cancel()
	_ = m.Extend(ctx, lease)
}

// SetKeeper has end called at the end of the hold: it ends what gets missing members. It tells whether the hold has not ended yet.
func (h *Hold) SetKeeper(end func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.keeper = end
	return h.life.Err == nil
}

// A quorum lock's hold does not have all members, but some of the others may be locked by it in Redis for a while. Unlock must
// not count them as free.

// MayBeLocked notes until when a member may be locked that was asked for without an answer: what comes of it
// joins, is taken back, or has run out by then.
func (h *Hold) MayBeLocked(l *engine.Lock, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mayBeLocked(l, until)
}

// mayBeLocked is MayBeLocked under h.mu.
func (h *Hold) mayBeLocked(l *engine.Lock, until time.Time) {
	if !time.Now().Before(until) {
		delete(h.maybe, l)
		return
	}
	if h.maybe == nil {
		h.maybe = map[*engine.Lock]time.Time{}
	}
	h.maybe[l] = until
}

// MaybeLocked counts those that may still be locked.
func (h *Hold) MaybeLocked() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, until := range h.maybe {
		if time.Now().Before(until) {
			n++
		}
	}
	return n
}
