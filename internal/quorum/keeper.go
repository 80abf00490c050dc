package quorum

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/locking"
)

// A keeper acquires the members that a quorum hold is missing: those that did not reply
// when the lock was acquired, and those whose server came back without the lock. This
// does not weaken mutual exclusion, because the hold has a majority the whole time.
type keeper struct {
	group    *group.Group
	interval time.Duration
	outer    []*group.Hold // the group holds that the caller's context carried
	limits   []memberLimit

	ctx    context.Context // canceled when the hold ends
	cancel context.CancelFunc
	mu     sync.Mutex
	timer  *time.Timer
}

// A memberLimit is the end of a member's maximum hold time.
type memberLimit struct {
	lock  *engine.Lock
	until time.Time
}

// StartKeeper starts a keeper that runs until h ends. It does nothing with a fixed lease or
// WithMaxHold. A client's default maximum hold time also applies to long holds that need a
// keeper, so a restored member gets what is left of it.
func (a *Acquisition) StartKeeper(h *group.Hold) {
	if a.options.Lease != 0 || a.options.MaxHold != 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	k := &keeper{group: a.Group, interval: a.Lease / 3, outer: group.HoldsFromContext(a.ctx), ctx: ctx, cancel: cancel}
	for _, m := range a.Members {
		if until, limited := maxHoldEnd(h, m.Claim); limited {
			k.limits = append(k.limits, memberLimit{m.Claim.Lock, until})
		}
	}
	live := h.SetKeeper(k.stop)
	k.mu.Lock()
	defer k.mu.Unlock()
	if !live || k.ctx.Err() != nil {
		k.cancel()
		return
	}
	// The first run comes just after the first renewals are due.
	k.timer = time.AfterFunc(k.interval+k.interval/10, func() { k.restoreMissing(h) })
}

// maxHoldEnd returns when the maximum hold time of c's member of the new hold h ends, if it
// has one. A member that was reentered may have inherited an earlier end than the call's.
func maxHoldEnd(h *group.Hold, c *engine.Claim) (end time.Time, limited bool) {
	held := h.LiveMembers()
	if i := slices.IndexFunc(held, c.Lock.Owns); i >= 0 {
		if end, limited := holding.MaxHoldEnd(held[i]); limited {
			return end, true
		}
	}
	return time.Now().Add(c.MaxHold()), c.MaxHold() != 0
}

func (k *keeper) stop() {
	k.cancel()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.timer != nil {
		k.timer.Stop()
	}
}

// restoreMissing tries to acquire each missing member in turn, and schedules its next
// run.
//
// After a member is lost, it first waits until every other member's renewal has been due.
// If the lock was force-unlocked on all servers, the hold must discover that and end.
// Without the delay, it could reacquire the members one by one as it lost them.
func (k *keeper) restoreMissing(h *group.Hold) {
	if wait := k.interval - time.Since(h.LastLoss()); wait > 0 {
		k.schedule(wait + k.interval/10)
		return
	}
	for _, m := range k.group.Locks {
		if k.ctx.Err() == nil && !h.Has(m) && !h.IsPending(m) && !k.outerWillAcquire(m) {
			k.acquire(h, m)
		}
	}
	k.schedule(k.interval)
}

// schedule runs restoreMissing after the given delay, unless the hold has ended.
func (k *keeper) schedule(after time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ctx.Err() == nil {
		k.timer.Reset(after)
	}
}

// outerWillAcquire reports whether the keeper of an outer hold is going to acquire m. If
// so, this keeper waits and reenters m afterwards, because otherwise the two would
// compete for the same lock. An outer hold without a keeper acquires nothing, so it is
// not waited for.
func (k *keeper) outerWillAcquire(m *engine.Lock) bool {
	return slices.ContainsFunc(k.outer, func(outer *group.Hold) bool {
		return outer.InGroup(m) && outer.HasKeeper() && !outer.Has(m)
	})
}

func (k *keeper) acquire(h *group.Hold, m *engine.Lock) {
	options := locking.Acquire{MaxHoldGiven: true}
	if i := slices.IndexFunc(k.limits, func(l memberLimit) bool { return l.lock.Same(m) }); i >= 0 {
		if options.MaxHold = time.Until(k.limits[i].until); options.MaxHold <= 0 {
			return
		}
	}
	wait, cancel := context.WithTimeout(k.ctx, roundTimeout(3*k.interval))
	defer cancel()
	owners := context.Background() // gets the owner of the innermost outer hold that has m
	for _, outer := range k.outer {
		for _, held := range outer.LiveMembers() {
			if m.Owns(held) {
				owners = held.AttachOwner(owners)
			}
		}
	}
	claims, err := engine.NewClaims(owners, wait, options, m)
	if err != nil {
		return // the member's client is closed
	}
	c := claims[0]
	defer c.End()
	if c.Prepare() != nil {
		return
	}
	busy, err := engine.TryAcquireAll(claims)
	switch {
	case busy == nil && err == nil:
		if !h.Join(m, c.Hold()) {
			c.ReleaseAsync()
		}
	case c.MayBeLocked(err):
		h.TrackUnanswered(m, time.Now().Add(c.Lease()))
	}
}
