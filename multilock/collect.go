package multilock

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// This file has when and how a call acquires members that are never all free at once.
//
// It uses the same attempts and waits as any other call, and its holds stay provisional, so
// exclusion does not depend on it. While it waits for a member, it keeps only those that
// come earlier in its order.

// shouldCollect decides whether a call that needs blocker collects its members. If not,
// the call waits for a turn at next, for which it may have spent a spare turn.
func (a *acquisition) shouldCollect(blocker *member) (collects bool, next *member) {
	if a.turns == 0 || !a.isOverdue() {
		return false, blocker // most calls succeed with their first turns
	}
	if a.spendSpareTurn(blocker) {
		return false, blocker // turns still work for its rivals; see rivals.go
	}
	if m := a.longHeld(); m != nil {
		return false, m // it would keep the other members idle for the rest of that hold
	}
	return true, nil
}

// shouldCollectFromTurn decides whether a call keeps its turn at a fair first member,
// even if other members are busy. Collecting would start there, after another pass
// through the queue.
func (a *acquisition) shouldCollectFromTurn() bool {
	deadline, limited := a.Wait.Deadline()
	return a.isOverdue() && (!limited || time.Until(deadline) > a.overdueAfter)
}

func (a *acquisition) isOverdue() bool { return time.Since(a.waitingSince) >= a.overdueAfter }

// collectAfter returns the age from which a call that could not use a turn collects its
// members: 300 ms, or a third of a short wait. An earlier start serves fewer calls at a
// peak. With 100 ms, the median wait at busy members falls from 327 to 135 ms, but
// transfers among four accounts fall from 168 to 133 a second, and three overload
// scenarios lose.
func (a *acquisition) collectAfter(blocker *member) time.Duration {
	wait := 900 * time.Millisecond
	isSpread := 1+len(blocker.batchAmong(a.singles)) < len(a.members)
	// The queue at a fair member that it keeps would look like the bottleneck, and remain
	// one.
	if isSpread && slices.ContainsFunc(a.members, (*member).isFair) {
		return wait / 3
	}
	if deadline, limited := a.Wait.Deadline(); limited {
		wait = min(wait, time.Until(deadline))
	}
	if a.Options.Bounded { // until the first attempt has ended, the deadline may be later
		wait = min(wait, a.Options.Wait)
	}
	return wait / 3
}

// firstPatience is how long a call at first keeps members behind a single holder.
const firstPatience = 300 * time.Millisecond

// A collection is what a call has learned from its back-offs.
type collection struct {
	order    []*member     // in which the members are collected
	patience time.Duration // see firstPatience; during a wait, only the supervisor uses it
	backOffs int
}

func newCollection(members []*member) collection {
	return collection{order: slices.Clone(members), patience: firstPatience}
}

// collect acquires the missing members in order. blocker has just been found busy. If the
// call backs off, it holds only the member that blocked it when collect returns.
//
// It tries a run of members at once, and waits only for a busy one. The limit for a run grows
// with each free member, and shrinks by an eighth of a run that fails. The total work is thus
// linear in the number of members, even if they are all busy.
func (a *acquisition) collect(blocker *member) outcome {
	limit := 2 * len(a.order)
	for missing := wanted(a.order); len(missing) > 0; missing = wanted(a.order) {
		a.release(a.order[slices.Index(a.order, missing[0]):])
		if a.Wait.Err() != nil {
			return endCall(a.waitError(nil))
		}
		run := nextRun(wanted(a.order), blocker, limit)
		if len(run) == 1 {
			result, backedOff := a.awaitNext(run[0])
			if result.kind == callEnded || backedOff {
				return result
			}
		} else if result := a.try(run); result.kind != unblocked {
			if result.kind == memberBusy {
				a.recordBusy(result.blocker)
			} else if !backend.CanRetry(result.err) { // otherwise the wait for it retries
				return endCall(a.waitError(result.err))
			}
			blocker, limit = result.blocker, limit-(len(run)+7)/8
			continue
		}
		if a.busy != run[0] {
			limit += len(run)
		}
	}
	return outcome{kind: unblocked}
}

// nextRun returns the first of the missing members, and up to limit of them. The blocker, a quorum
// lock and a member that an earlier attempt found busy are runs of their own.
func nextRun(missing []*member, blocker *member, limit int) []*member {
	run := missing[:min(limit, len(missing))]
	if i := slices.IndexFunc(run, func(m *member) bool { return m == blocker || m.quorum != nil || m.claim.WasBusy() }); i >= 0 {
		return run[:max(i, 1)]
	}
	return run
}

// awaitNext acquires m. It keeps the earlier members for as long as m changes hands, and
// otherwise backs off, as it does from a stalled server. It waits for m alone, so its outcome is
// unblocked or callEnded.
func (a *acquisition) awaitNext(m *member) (result outcome, backedOff bool) {
	options, kept := engine.WaitOptions{Reserve: a.timeToFinish()}, a.heldBefore(m)
	if len(kept) == 0 {
		return a.await(a.Wait, m, options), false
	}
	options.KeepsOthers = true
	patienceBefore, stalled := a.patience, false
	group.Supervise(a.Wait, func(ctx context.Context) { result = a.await(ctx, m, options) }, func(ctx context.Context) bool {
		// The jitter keeps two calls that block each other from backing off together.
		for !a.isStalled(m.claim) && a.changesHands(ctx, m, a.patience+rand.N(a.patience/8)) {
		}
		backedOff = ctx.Err() == nil
		if stalled = backedOff && a.isStalled(m.claim); stalled {
			a.backOff(kept, nil)
		} else if backedOff {
			a.release(kept)
			a.measureHold(ctx, m)
		}
		return false
	})
	a.kept = !backedOff
	if backedOff && !stalled { // a stall says nothing about holds or cycles
		a.reorder(m, a.patience > patienceBefore)
	}
	return result, backedOff
}

// heldBefore returns the members that the call holds and that precede m in its order.
func (c *collection) heldBefore(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(c.order[:slices.Index(c.order, m)]), (*member).isMissing)
}

// measureHold makes the call more patient after a hold has outlasted its patience. It
// counts only the time for which the hold goes on although the call keeps nothing, so a
// cycle adds little, and the first one nothing. Its other caller is thus not delayed for
// longer each time.
func (c *collection) measureHold(ctx context.Context, m *member) {
	if rest := m.holdTime(ctx, 8*c.patience); rest >= firstPatience || c.backOffs > 0 {
		c.patience += 2 * rest
	}
}

// reorder handles a back-off. If the blocker was released soon after the call had backed
// off, there was probably a cycle. The call then starts with that member, or it would meet
// the same caller again. It also reverses the others, because that caller has come from
// the other end.
//
// Only the global order rules out cycles among multi locks, so the call does not leave it
// lightly. The more members it has, the more often the holder is merely another collecting
// call, which looks like a cycle too.
func (c *collection) reorder(blocker *member, wasLongHold bool) {
	tolerated := min(len(c.order)-2, 2)
	if wasLongHold {
		tolerated++
	}
	c.backOffs++
	if c.backOffs > tolerated {
		c.order = append(slices.DeleteFunc(c.order, func(m *member) bool { return m == blocker }), blocker)
		slices.Reverse(c.order)
	}
}
