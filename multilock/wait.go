package multilock

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/locking"
)

// This file decides which members a call keeps while it waits for another one. The waiting
// itself is that of a single lock. The package comment describes the two modes.

const (
	// collectAfter is how long a call waits before it collects members that change hands.
	collectAfter = 300 * time.Millisecond
	// firstPatience is how long a call at first keeps members behind a single holder.
	firstPatience = 300 * time.Millisecond
)

// waiting is the state of a call that has had to wait. It is zero before the first wait.
type waiting struct {
	waitingSince time.Time
	order        []*member     // in which the members are collected
	reserve      time.Duration // how long the call needs to finish after its last wait
	patience     time.Duration // see firstPatience; during a wait, only the supervisor uses it
	turns        int           // the number of waits that ended because the member changed hands
	backOffs     int

	firstLook     <-chan map[*engine.Lock]string // see scheduleFirstLook
	stopFirstLook func()
}

// firstContended returns the first member for which other callers have recently waited, or
// nil. Waiting for it first keeps the previous holder from overtaking them.
func (a *acquisition) firstContended() *member {
	if a.SingleAttempt {
		return nil
	}
	for _, m := range a.members {
		if m.claim != nil && m.claim.IsContended() && !m.claim.Reenters() || m.quorum != nil && m.quorum.IsContended() {
			return m
		}
	}
	return nil
}

// waitFor waits for blocker, or collects all members if the call has been overtaken for too
// long. If the call could not use its turn, waitFor returns the member that prevented that:
// a busy one, or one that failed with err. Any other error is that of the whole call.
func (a *acquisition) waitFor(blocker *member, alone bool) (next *member, err error) {
	if a.order == nil {
		a.waitingSince, a.order, a.patience = time.Now(), slices.Clone(a.members), firstPatience
		a.stopFirstLook = a.scheduleFirstLook()
	}
	roundTrip := a.roundTrip()
	if a.reserve = roundTrip; a.Options.Lease != 0 || a.Options.MinHold != 0 {
		a.reserve += roundTrip // see confirm
	}
	if a.turns > 0 && a.isOverdue() {
		if blocker = a.longHeld(); blocker == nil {
			return nil, a.collect()
		}
	}
	i := slices.Index(a.order, blocker)
	a.release(a.order[i+1:])
	kept := slices.DeleteFunc(slices.Clone(a.order[:i]), (*member).isMissing)
	var with []*engine.Claim
	for _, m := range a.singles {
		if !alone && m != blocker && m.isMissing() && blocker.claim != nil && m.claim.Lock.CanShareCall(blocker.claim.Lock) {
			with = append(with, m.claim)
		}
	}
	wait := func(ctx context.Context) { next, err = a.await(ctx, blocker, with) }
	if i == 0 {
		wait(a.Wait)
		return next, err
	}
	// Two calls on several servers can each get a member that the other needs, release it,
	// and swap places again and again. The one with the earlier member then waits for the
	// other.
	var grace time.Duration
	if a.turns > 2 {
		grace = 3 * roundTrip
	}
	overtaken := group.Supervise(a.Wait, wait, func(ctx context.Context) bool {
		if !group.Sleep(ctx, grace) {
			return false
		}
		a.release(kept)
		for blocker.changesHands(ctx, a.patience) {
			if a.isOverdue() {
				return true
			}
		}
		a.measureHold(ctx, blocker)
		return false
	})
	a.kept = len(kept) > 0 && !kept[0].isMissing()
	if overtaken && blocker.isMissing() && a.Wait.Err() == nil {
		a.turns++
		return blocker, nil
	}
	return next, err
}

func (a *acquisition) isOverdue() bool { return time.Since(a.waitingSince) >= collectAfter }

// collect waits for the missing members one by one, in order, and keeps those that it has. If
// it backs off, it returns with only the member that blocked it.
func (a *acquisition) collect() error {
	a.release(a.order[slices.IndexFunc(a.order, (*member).isMissing):])
	for i, m := range a.order {
		if !m.isMissing() {
			continue
		}
		var err error
		patienceBefore := a.patience
		group.Supervise(a.Wait, func(ctx context.Context) { _, err = a.await(ctx, m, nil) }, func(ctx context.Context) bool {
			// The jitter keeps two calls that block each other from backing off together.
			for i > 0 && m.changesHands(ctx, a.patience+rand.N(a.patience/8)) {
			}
			if i > 0 && ctx.Err() == nil {
				a.release(a.order[:i])
				a.measureHold(ctx, m)
			}
			return false
		})
		if err != nil {
			return err
		}
		if a.kept = !a.order[0].isMissing(); !a.kept {
			a.reorder(m, a.patience > patienceBefore)
			break
		}
	}
	return nil
}

// reorder handles a back-off. If the blocker was released soon after the call had backed
// off, there was probably a cycle. The call then starts with that member, or it would meet
// the same caller again. It also reverses the others, because that caller has come from
// the other end. After one long hold, the global order stays, because it rules out cycles
// among multi locks.
func (a *acquisition) reorder(blocker *member, wasLongHold bool) {
	if a.backOffs++; a.backOffs > 1 || !wasLongHold {
		a.order = append(slices.DeleteFunc(a.order, func(m *member) bool { return m == blocker }), blocker)
		slices.Reverse(a.order)
	}
}

// measureHold makes the call more patient after a hold has outlasted its patience. It
// counts only the time for which the hold goes on although the call keeps nothing, so a
// cycle adds little, and the first one nothing. Its other caller is thus not delayed for
// longer each time.
func (a *acquisition) measureHold(ctx context.Context, m *member) {
	if ctx.Err() != nil {
		return
	}
	if rest := m.holdTime(ctx, 8*a.patience); rest >= firstPatience || a.backOffs > 0 {
		a.patience += 2 * rest
	}
}

// await waits for m until ctx is done, and acquires it together with the claims in with. Its
// results are those of waitFor.
func (a *acquisition) await(ctx context.Context, m *member, with []*engine.Claim) (next *member, err error) {
	var waited bool
	if m.claim != nil {
		waited, err = m.claim.Wait(ctx, engine.WaitOptions{
			Reserve: a.reserve, With: with, AloneAfter: a.waitingSince.Add(collectAfter),
		})
	} else {
		m.quorum.Reserve = a.reserve
		m.won, err = m.quorum.Run(ctx, a.Claims[0].NewRetryState(a.multi.Name()))
		waited, _ = m.quorum.LastOutcome()
		if !errors.Is(err, locking.ErrNotAcquired) {
			err = m.quorumError(err)
		}
	}
	var blocked engine.BlockedError
	switch {
	case err == nil:
		a.turns++
		if a.staggered = 1+len(with) < len(a.members); waited {
			a.recordBusy(m)
		}
		return nil, nil
	case errors.As(err, &blocked):
		a.turns++
		return a.memberOf(blocked.Claim), nil
	case len(with) > 0 && ctx.Err() == nil:
		return m, err
	case ctx.Err() != nil && backend.IsNoReply(err):
		// The end of the wait may have interrupted the first attempt.
		a.retry.RecordError(err, true)
		if busy, _ := a.retry.LastOutcome(); busy {
			return nil, a.waitError(nil)
		}
	}
	if errors.Is(err, locking.ErrUnavailable) && !errors.Is(context.Cause(a.Wait), locking.ErrClosed) {
		return nil, err // already in its final form
	}
	return nil, a.waitError(err)
}

// roundTrip estimates how long an attempt takes.
func (a *acquisition) roundTrip() (trip time.Duration) {
	for _, m := range a.singles {
		trip = max(trip, m.claim.RoundTrip())
	}
	for _, m := range a.quorums() {
		trip += m.quorum.RoundTrip()
	}
	return trip
}
