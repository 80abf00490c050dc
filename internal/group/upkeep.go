package group

import (
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// This file has what a keeper needs to know about a quorum hold to restore its members.
// The keeper itself is in package quorum.

// An Upkeep describes the call that acquired a quorum hold. It is zero for a multi lock's
// hold, a provisional one, and one that needs all of its members.
type Upkeep struct {
	Renewed     bool    // the call set no fixed lease
	Outer       []*Hold // the group holds that the caller's context carried
	StartKeeper func(*Hold)
}

// SetUpkeep stores u. The keeper starts immediately if the hold is renewed, and otherwise
// with the first Extend.
func (h *Hold) SetUpkeep(u Upkeep) {
	h.mu.Lock()
	h.upkeep = u
	h.mu.Unlock()
	if u.Renewed {
		h.startKeeper()
	}
}

// Upkeep returns the value that SetUpkeep stored.
func (h *Hold) Upkeep() Upkeep {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.upkeep
}

// startKeeper starts the keeper unless the hold cannot have one or already has one.
func (h *Hold) startKeeper() {
	h.mu.Lock()
	start, started := h.upkeep.StartKeeper, h.keeperStarted
	h.keeperStarted = start != nil
	h.mu.Unlock()
	if start != nil && !started {
		start(h)
	}
}

// Group returns the hold's group.
func (h *Hold) Group() *Group { return h.group }

// Missing returns the locks that are neither members nor pending. It returns nil if the
// hold has ended or is being released.
func (h *Hold) Missing() (missing []*engine.Lock) {
	h.checkExpiry()
	h.mu.Lock()
	ending := h.life.Err != nil || h.releasing
	h.mu.Unlock()
	if ending {
		return nil
	}
	for _, l := range h.group.Locks {
		if !h.IsPending(l) && !h.Has(l) { // a member joins before it stops being pending
			missing = append(missing, l)
		}
	}
	return missing
}

// LongestLease returns the longest lease that the call or an Extend has requested.
func (h *Hold) LongestLease() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lease
}

// ExtendedUntil returns the latest expiry that an Extend has confirmed, or the zero time.
func (h *Hold) ExtendedUntil() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.extendedUntil
}

// MaxHoldEnd returns when a quorum hold's own or inherited maximum hold time ends, if it has
// one. From then on, fewer than a majority of its members are renewed.
func (h *Hold) MaxHoldEnd() (end time.Time, limited bool) {
	const unlimited = math.MaxInt64
	h.mu.Lock()
	members := h.latest
	h.mu.Unlock()
	left, now := make([]time.Duration, len(members)), time.Now()
	for i, m := range members {
		left[i] = unlimited
		if end, limited := holding.MaxHoldEnd(m); limited {
			left[i] = end.Sub(now)
		}
	}
	rest := NthLargest(left, h.required)
	return now.Add(rest), rest != unlimited
}
