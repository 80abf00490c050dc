package multilock

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// This file tells a member that changes hands from one with a long hold, by reading its
// owner or its TTL. That only decides which members a call keeps, so an error just means that nothing
// is known. Only holders of the member's own side of a read/write lock are seen.

const (
	// firstLookAfter is how long a call waits before it notes the holders of all members.
	firstLookAfter = 100 * time.Millisecond
	// minProbeInterval is the shortest time between two requests for a member's holder.
	minProbeInterval = 50 * time.Millisecond
)

// probedLock returns the lock whose holder stands for that of the member.
func (m *member) probedLock() *engine.Lock {
	return slices.MinFunc(m.part.Members(), (*engine.Lock).Compare)
}

// holdersOf returns the exclusive owners of those of the locks that are held. It gives up on a
// server after firstLookAfter.
func holdersOf(ctx context.Context, locks []*engine.Lock) map[*engine.Lock]string {
	ctx, cancel := context.WithTimeout(ctx, firstLookAfter)
	defer cancel()
	found, _ := group.Parallel(batches(locks, (*engine.Lock).CanShareCall),
		func(batch []*engine.Lock) ([]engine.ForceTarget, error) { return engine.HoldersOf(ctx, batch...) })
	holders := map[*engine.Lock]string{}
	for _, target := range slices.Concat(found...) {
		if !target.AnyOwner {
			holders[target.Lock] = target.Owner
		}
	}
	return holders
}

// scheduleFirstLook arranges for the holders of the members to be noted. stop cancels that,
// and waits for a request in progress.
func (a *acquisition) scheduleFirstLook() (stop func()) {
	var locks []*engine.Lock
	for _, m := range a.members {
		if l := m.probedLock(); engine.OwnerFromContext(a.Wait, l) == nil {
			locks = append(locks, l)
		}
	}
	ctx, cancel := context.WithCancel(a.Wait)
	look := make(chan map[*engine.Lock]string, 1)
	a.firstLook = look
	timer := time.AfterFunc(firstLookAfter, func() {
		look <- holdersOf(ctx, locks)
		close(look)
	})
	return func() {
		if cancel(); !timer.Stop() {
			for range look {
			}
		}
	}
}

// longHeld returns a missing member that still has the holder of the first look, or nil. Only
// its first call can return one. That call must be overdue, so the look has been taken.
func (a *acquisition) longHeld() *member {
	before := <-a.firstLook // nil once it has been received
	var candidates []*member
	var locks []*engine.Lock
	for _, m := range a.members {
		if l := m.probedLock(); m.isMissing() && before[l] != "" {
			candidates, locks = append(candidates, m), append(locks, l)
		}
	}
	now := holdersOf(a.Wait, locks)
	if i := slices.IndexFunc(locks, func(l *engine.Lock) bool { return now[l] == before[l] }); i >= 0 {
		return candidates[i]
	}
	return nil
}

// probe calls done at growing intervals until it returns true, and reports whether it did
// before limit had passed or ctx was done.
func probe(ctx context.Context, limit time.Duration, done func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for start := time.Now(); group.Sleep(ctx, max(time.Since(start)/4, minProbeInterval)); {
		if done(ctx) {
			return true
		}
	}
	return false
}

// changesHands reports whether m is seen with two different owners within limit. It never
// mistakes one hold for several, which could turn a cycle into a deadlock.
func (m *member) changesHands(ctx context.Context, limit time.Duration) bool {
	first := ""
	return probe(ctx, limit, func(ctx context.Context) bool {
		owner, _ := engine.OwnerOf(ctx, m.probedLock())
		first = cmp.Or(first, owner)
		return owner != "" && owner != first
	})
}

// holdTime returns for how much longer m's current hold lasts, and at most limit. It never
// mistakes several holds for one. It therefore follows the end of the lease, because all holds of
// a Redisson thread have the same owner. A renewal ends the measurement early.
func (m *member) holdTime(ctx context.Context, limit time.Duration) time.Duration {
	const precision = 2 * time.Millisecond // of two TTLs
	var earliest, latest time.Time         // the bounds of the first expiry that was read
	expiryMoved := func(ctx context.Context) bool {
		sent := time.Now()
		ttl, err := m.probedLock().RemainingTTL(ctx)
		if err != nil || ttl == 0 {
			return false
		}
		from, to := sent.Add(ttl), time.Now().Add(ttl+precision)
		if earliest.IsZero() {
			earliest, latest = from, to
		}
		return from.After(latest) || to.Before(earliest)
	}
	start := time.Now()
	expiryMoved(ctx)
	probe(ctx, limit, expiryMoved)
	return min(time.Since(start), limit)
}
