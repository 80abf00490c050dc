package engine

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
)

// This file keeps a lock delay from looking like a holder. Callers take a refusal to mean that
// the work is being done elsewhere, and would drop it.
//
// A call that has met nothing but a delay stays for it: its wait is prolonged to one attempt
// after the delay, and it keeps its place in the queues. A single attempt and a polling call
// sleep until the delay ends. A call that has met a holder, or a waiter's turn, is refused on
// time. One whose context leaves too little time fails on time too, but with
// backend.DelayError.
//
// Exclusion does not depend on this rule, because it only moves the end of a wait.

// A stay is the state of a call under this rule. The claims of a call share it, and may use it
// concurrently.
type stay struct {
	mu sync.Mutex
	// holderFrom is when the call counts as having met a holder, or zero; see meetHolder.
	holderFrom time.Time
	delayEnd   time.Time // of the delays that it has met; zero if there was none
	until      time.Time // when it stops staying; zero unless it has stayed
}

// hasMetHolder requires that s.mu is held.
func (s *stay) hasMetHolder() bool { return !s.holderFrom.IsZero() && !time.Now().Before(s.holderFrom) }

// state returns the end of the delays that the call has met, and whether it has met nothing else.
func (s *stay) state() (delayEnd time.Time, onlyDelays bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.delayEnd, !s.delayEnd.IsZero() && !s.hasMetHolder()
}

// attemptAfter returns by when an attempt that is due at t should have its reply.
func (a *acquisition) attemptAfter(t time.Time) time.Time {
	return t.Add(backend.FirstAttemptLimit + 4*a.backend.Sender.Latency(a.lock.resource.Key))
}

// meetRefusal applies the rule after an attempt has found the lock busy.
func (a *acquisition) meetRefusal() {
	switch {
	case !a.delayEnd.IsZero():
		a.meetDelay(a.delayEnd)
	case BusyReason(a.busyReason.Load()) != QueueExists: // which says nothing about the lock
		a.meetHolder(0)
	}
}

// meetHolder records that a holder or another waiter is in the call's way. If that is only
// hearsay, a delay that the call meets within the time doubt disproves it.
func (a *acquisition) meetHolder(doubt time.Duration) {
	s, now := a.stay, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.policy.FailFast && a.waiter != nil && now.Before(s.delayEnd) {
		return // the gate of a quorum lock may be its one member without the delay
	}
	if s.holderFrom.IsZero() || now.Add(doubt).Before(s.holderFrom) {
		s.holderFrom = now.Add(doubt)
	}
	// Those that stayed together keep the time of one attempt, in which short work serves several.
	if s.until.After(now) && s.until.After(a.attemptAfter(now)) {
		s.until = a.attemptAfter(now)
		a.limit.Prolong(s.until)
	}
}

// meetDelay records that a lock delay keeps the call out until end. The call stays for only one
// delay of each lock, because another one means that it has missed a holder.
func (a *acquisition) meetDelay(end time.Time) {
	s, stays := a.stay, !a.hasMetDelay && a.leavesTimeForWork(end)
	a.hasMetDelay = true
	s.mu.Lock()
	defer s.mu.Unlock()
	if end.After(s.delayEnd) {
		s.delayEnd = end
	}
	if s.hasMetHolder() {
		return
	}
	s.holderFrom = time.Time{}
	if until := a.attemptAfter(end); stays && until.After(s.until) {
		s.until = until
		a.limit.Prolong(until)
	}
}

// leavesTimeForWork reports whether a stay until end takes at most a quarter of the time that the
// context has after the wait. Work that starts later may be interrupted in turn, and each lock
// delay would then cause the next: with requests of 4 s and work of 1.5 s, none was served.
func (a *acquisition) leavesTimeForWork(end time.Time) bool {
	var extra time.Duration
	if a.singleAttempt {
		extra = time.Until(end)
	} else if a.limit != nil {
		extra = end.Sub(a.limit.End())
	}
	deadline, limited := a.ctx.Deadline()
	return !limited || deadline.Sub(end)/3 > max(extra, 0)
}

// delayPause returns how long a call without notifications sleeps before its next attempt, or
// false if it is not staying. A long delay needs several attempts, because a ForceUnlock may
// end it.
func (a *acquisition) delayPause() (pause time.Duration, stays bool) {
	s := a.stay
	s.mu.Lock()
	defer s.mu.Unlock()
	stays = !s.hasMetHolder() && s.delayEnd.Before(s.until) && time.Now().Before(s.until)
	return min(max(time.Until(s.delayEnd), time.Millisecond), backend.FallbackPollInterval), stays
}

// awaitDelay reports whether a single attempt that found the lock busy should be repeated, after
// it has slept for a lock delay.
func (a *acquisition) awaitDelay() bool {
	pause, stays := a.delayPause()
	if stays {
		a.span.Waiting()
	}
	return stays && a.backend.Sleep(a.waitCtx, pause, a.backend.Closed)
}

// DelayPause returns how long the call of c sleeps before its next attempt if it has no wait or
// polls, or false if it is not staying for a lock delay.
func (c *Claim) DelayPause() (pause time.Duration, stays bool) { return c.a.delayPause() }

// MeetRefusal applies the rule to a multi lock whose attempt has found c busy.
func (c *Claim) MeetRefusal() { c.a.meetRefusal() }

// MeetRefusals applies the rule to a quorum lock whose round has found the given members busy,
// and needs some of them. An Unlock does not wait for every member, so a holder of the others
// is no evidence.
func MeetRefusals(busy []*Claim, needed int) {
	delayed := slices.DeleteFunc(slices.Clone(busy), func(c *Claim) bool { return !c.wasBusy || c.a.delayEnd.IsZero() })
	if needed < 1 || len(delayed) < needed {
		busy[0].a.meetHolder(0)
		return
	}
	slices.SortFunc(delayed, func(x, y *Claim) int { return x.a.delayEnd.Compare(y.a.delayEnd) })
	delayed[needed-1].MeetRefusal()
}
