package holding

import "time"

// This file keeps reentry within a maximum hold time.
//
// A reentrant hold inherits the limit of the owner's other holds, so renewals stop on time.
// Each reentrant acquire also restarts the lease, so the client trusts it for at most one of
// the lock's own leases beyond the limit. The first acquire and Extend are trusted in full.
//
// The limit changes no command, and only ever lowers the lease that a reply confirms:
//
//   - Until the trust window ends, all holds of the owner may trust the lock, because Redis
//     has confirmed at least that lease. A reentry whose reply is lost and a duplicate can
//     only raise the TTL, and do not move the window.
//   - Then all holds are lost together, and a later reply adds no hold. Redis may still have
//     the key, which no caller trusts. Owner.Lapsed releases it, after any fixed lease that
//     has not been unlocked (invariant 6). If that release fails, the key expires.
//   - Another owner can acquire only after that. A late reentry then finds its owner gone,
//     and writes nothing.

// maxHoldEnd returns the latest end of the holds' maximum hold times, as an offset from
// epoch. It returns 0 if there is none, or if a hold is renewed without a limit. o.mu must be
// held.
func (o *Owner) maxHoldEnd() (end time.Duration) {
	for _, h := range o.holds {
		if h.renews && h.renewUntil == 0 {
			return 0
		}
		if h.renewUntil != 0 && (end == 0 || h.renewUntil > end) { // negative in synctest
			end = h.renewUntil
		}
	}
	return end
}

// limitLease returns how much of a lease that was sent at the given time the maximum hold
// time allows. o.mu must be held.
func (o *Owner) limitLease(sent time.Time, lease time.Duration) time.Duration {
	end := o.maxHoldEnd()
	if end == 0 {
		return lease
	}
	return min(lease, max(epoch.Add(end).Sub(sent)+o.Resource.Lease, 0))
}

// limitRenewals makes the hold's maximum hold time end no later than end, unless that is 0.
func (h *Hold) limitRenewals(end time.Duration) {
	if end != 0 && (h.renewUntil == 0 || end < h.renewUntil) {
		h.renewUntil = end
	}
}

// MaxHoldEnd returns when the own or inherited maximum hold time of a single lock's hold
// ends, if it has one.
func MaxHoldEnd(member MemberHold) (end time.Time, limited bool) {
	h := member.(*Hold)
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	return epoch.Add(h.renewUntil), h.renewUntil != 0
}

// SetMaxHoldEnd gives a restored member the maximum hold time of its quorum hold, in place
// of any that it has inherited. It must be called before the member joins that hold.
func SetMaxHoldEnd(member MemberHold, end time.Time, limited bool) {
	h := member.(*Hold)
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	if h.renewUntil, h.unlimited = 0, !limited; limited {
		h.renewUntil = end.Sub(epoch)
	}
	h.owner.schedule()
}
