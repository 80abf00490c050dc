package quorum

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/locking"
)

// A keeper gets the members back that a quorum hold misses: those that did not answer
// when it was acquired, and those that came back without the lock. A member that is asked
// again gives nothing away, because a majority has the lock all along.
type keeper struct {
	group *group.Group
	every time.Duration
	outer []*group.Hold // those that this one was re-entered from

	ctx    context.Context // ends with the hold
	cancel context.CancelFunc
	mu     sync.Mutex
	timer  *time.Timer
}

// Keep has a keeper look after a hold until it ends, if its members are renewed for as long as it lives.
func (a *Acquisition) Keep(h *group.Hold) {
	if a.ask.Lease != 0 || a.ask.MaxHold != 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	k := &keeper{group: a.Group, every: a.Lease / 3, outer: group.HoldsFromContext(a.ctx), ctx: ctx, cancel: cancel}
	live := h.SetKeeper(k.stop)
	k.mu.Lock()
	defer k.mu.Unlock()
	if !live || k.ctx.Err() != nil {
		k.cancel()
		return
	}
	k.timer = time.AfterFunc(k.every+k.every/10, func() { k.look(h) }) // when first renewals have been due
}

func (k *keeper) stop() {
	k.cancel()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.timer != nil {
		k.timer.Stop()
	}
}

// look asks the members that are missing, one after the other, each for the short limit. After a loss it waits until the renewals
// of all others have been due: if the lock was forced on all servers, the hold is to find that out, and not to get back
// one after the other.
func (k *keeper) look(h *group.Hold) {
	if wait := k.every - time.Since(h.LastLoss()); wait > 0 {
		k.again(wait + k.every/10)
		return
	}
	for _, m := range k.group.Locks {
		if k.ctx.Err() == nil && !h.Has(m) && !h.IsPending(m) && !k.follows(m) {
			k.fetch(h, m)
		}
	}
	k.again(k.every)
}

// again has look called after that time, unless the hold has ended.
func (k *keeper) again(after time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ctx.Err() == nil {
		k.timer.Reset(after)
	}
}

// follows tells whether an outer hold is itself about to acquire this member again. Then let it, and re-enter the member after that:
// otherwise the two would compete for one lock. An outer hold without a keeper acquires nothing, so it is not waited for.
func (k *keeper) follows(m *engine.Lock) bool {
	return slices.ContainsFunc(k.outer, func(outer *group.Hold) bool {
		return outer.InGroup(m) && outer.HasKeeper() && !outer.Has(m)
	})
}

func (k *keeper) fetch(h *group.Hold, m *engine.Lock) {
	wait, cancel := context.WithTimeout(k.ctx, limit(3*k.every))
	defer cancel()
	owners := context.Background() // with that of the innermost hold that has the member
	for _, outer := range k.outer {
		for _, held := range outer.LiveMembers() {
			if m.Owns(held) {
				owners = held.AttachOwner(owners)
			}
		}
	}
	claims, err := engine.NewClaims(owners, wait, locking.Acquire{}, m)
	if err != nil {
		return // its client is closed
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
		h.TrackUnconfirmed(m, time.Now().Add(c.Lease()))
	}
}
