package holding

import (
	"context"
	"slices"
	"time"
)

// This file lets work finish after a restart or failover has lost its lock.
//
// Canceling such work protects nothing while the grace period keeps new owners out, and makes
// the caller repeat what the work has already done. So the owner becomes missing instead of
// ending. It is no longer renewed or handed off, its trust window only shrinks, and every call
// that needs the lock in Redis returns ErrLost, including Unlock.
//
// Who may trust the lock, from the reply that finds it missing:
//
//   - Until the client knows whether a period protects it, the holder, as if that reply were
//     still in flight. This takes one witness, or at most half a second. Without protection
//     the holder then ends; script.Confirmer.Protection has the conditions.
//   - Until finishMargin before the period ends, the holder alone, within its earlier trust
//     window and for at most maxFinish. The server has granted no lock to a new owner since the
//     loss, and no receipt can end the period early.
//   - For the rest of the period, no client. The holder's last writes take effect meanwhile.
//   - Afterward, one new holder.
//   - At any time, Redisson and clients without a grace period, if Redis grants them the lock.
//
// The window counts from when the witness was sent, so a late reply or a paused process does not
// move it. The failover watch keeps verifying a missing owner, and each verification decides
// anew, so a further loss of data ends it as it would end any other.
//
// Another owner in the key is no reason to end sooner. It is usually the previous holder, whose
// release was lost too, or a contender whose untrusted grant is about to be rolled back.

const (
	// finishMargin is how long before the end of the grace period a missing owner ends.
	finishMargin = time.Second
	// maxFinish limits the overlap with Redisson if the period is longer than the default.
	maxFinish = 4 * time.Second
)

// A Decision is closed when a missing owner has ended or is known to be protected. It is nil if
// that was clear immediately.
type Decision <-chan struct{}

// Await waits for the decision, so that a call's ErrLost does not precede the end of an
// unprotected hold. The decision needs a batch worker, which therefore must not call Await.
func (d Decision) Await(ctx context.Context) {
	if d != nil {
		select {
		case <-d:
		case <-ctx.Done():
		}
	}
}

// FoundMissing handles StatusNotHeld for an owner with holds. It ends the owner, unless a grace
// period lets its work finish. It does not wait for Redis.
func (o *Owner) FoundMissing() Decision {
	mayBeProtected := o.mayBeProtected()
	o.mu.Lock()
	missing := mayBeProtected && o.markMissing()
	o.mu.Unlock()
	if !missing {
		o.End(o.recordNotHeld())
		return nil
	}
	return o.limitToProtection()
}

// mayBeProtected reports false if the client knows that no grace period lets work finish.
func (o *Owner) mayBeProtected() bool {
	until, known := o.backend.Confirmer.Protection(o.Resource.Key)
	return !known || time.Until(until) > finishMargin
}

// markMissing makes the owner missing and reports true, unless it has no work that could finish,
// or its loss has another cause. The caller must then call limitToProtection. o.mu must be held.
func (o *Owner) markMissing() bool {
	hasWork := o.endCause == nil && !o.closed && time.Now().Before(o.trustedUntil) && slices.ContainsFunc(o.holds, (*Hold).hasCaller)
	leads := slices.ContainsFunc(o.holds, func(h *Hold) bool { return h.endless }) // it needs the period to stop
	if !hasWork || leads || o.forceAnnounced || o.foundOtherData.Load() {
		return false
	}
	o.missing = true
	o.schedule()
	return true
}

// limitToProtection shortens the trust window of a missing owner, or ends the owner.
func (o *Owner) limitToProtection() Decision {
	limit, decided := time.Now().Add(maxFinish), make(chan struct{})
	o.backend.Protection(o.Resource.Key, func(until time.Time) {
		defer close(decided)
		end := until.Add(-finishMargin)
		if !time.Now().Before(end) {
			o.End(o.recordNotHeld())
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.endCause == nil {
			o.trustedUntil = slices.MinFunc([]time.Time{o.trustedUntil, end, limit}, time.Time.Compare)
			o.schedule()
		}
	})
	return decided
}

// isMissing reports whether the owner has become missing, even if it has ended since.
func (o *Owner) isMissing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.missing
}

// IsMissing reports whether Redis has lost a lock of h whose work was allowed to continue.
func IsMissing(h MemberHold) bool {
	owners, _ := CarrierOf(h.AttachOwner(context.Background())).Carried(nil)
	return slices.ContainsFunc(owners, (*Owner).isMissing)
}
