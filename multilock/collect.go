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

// This file has how a call acquires members that are never all free at once.
//
// It uses the same attempts and waits as any other call, and its holds stay provisional, so
// exclusion does not depend on it. While it waits for a member, it keeps only those that
// come earlier in its order.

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
// otherwise backs off. It waits for m alone, so its outcome is unblocked or callEnded.
func (a *acquisition) awaitNext(m *member) (result outcome, backedOff bool) {
	options, kept := engine.WaitOptions{Reserve: a.timeToFinish()}, a.heldBefore(m)
	if len(kept) == 0 {
		return a.await(a.Wait, m, options), false
	}
	options.KeepsOthers = true
	patienceBefore := a.patience
	group.Supervise(a.Wait, func(ctx context.Context) { result = a.await(ctx, m, options) }, func(ctx context.Context) bool {
		// The jitter keeps two calls that block each other from backing off together.
		for m.changesHands(ctx, a.patience+rand.N(a.patience/8)) {
		}
		backedOff = ctx.Err() == nil
		if backedOff {
			a.release(kept)
			a.measureHold(ctx, m)
		}
		return false
	})
	a.kept = !backedOff
	if backedOff {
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
