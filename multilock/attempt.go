package multilock

import (
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/script"
)

// attempt tries once to acquire all missing members, and keeps those that it gets. Unless it
// gets them all, it returns the blocker: a member that failed with err, or else a busy one.
//
// A reentry extends the lease of the caller's own hold, and a release cannot undo that. Such
// members therefore come last, when no other owner can make the call fail.
func (a *acquisition) attempt() (blocker *member, err error) {
	if blocker, err = a.try(wanted(a.members)); blocker != nil {
		return blocker, err
	}
	return a.try(a.members)
}

// try is like attempt, for those of the given members that are missing.
func (a *acquisition) try(members []*member) (blocker *member, err error) {
	for {
		blocker, err = a.trySingles(missingClaims(members))
		if !errors.Is(err, script.ErrSplit) { // otherwise the batches have changed
			break
		}
		if a.Wait.Err() != nil {
			return blocker, err
		}
	}
	if blocker != nil {
		return blocker, err
	}
	return a.tryQuorums(members)
}

// trySingles tries the batches of missing single locks concurrently. A call without a wait
// tries them in order instead, so that two such calls cannot both fail each other.
func (a *acquisition) trySingles(missing []*engine.Claim) (blocker *member, err error) {
	if len(missing) == 0 {
		return nil, nil
	}
	if a.awaitProbes(); !a.multi.isOrdered() {
		// A server has turned out to be a cluster, so its keys are ordered by slot.
		slices.SortStableFunc(a.singles, func(x, y *member) int { return x.claim.Lock.Compare(y.claim.Lock) })
		slices.SortStableFunc(missing, func(x, y *engine.Claim) int { return x.Lock.Compare(y.Lock) })
	}
	a.span.Attempt()
	all := batches(missing, func(c, other *engine.Claim) bool { return c.Lock.CanShareCall(other.Lock) })
	a.staggered = len(all[0]) < len(a.members)
	if len(all) == 1 || a.SingleAttempt {
		for _, batch := range all {
			if blocker, err = a.tryBatch(batch); blocker != nil {
				break
			}
		}
		return blocker, err
	}
	// Each request is bounded by the wait and the timeout of an attempt.
	blockers, errs := group.Parallel(all, a.tryBatch)
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return blockers[i], errs[i]
	}
	if i := slices.IndexFunc(blockers, func(m *member) bool { return m != nil }); i >= 0 {
		return blockers[i], nil
	}
	return nil, nil
}

// awaitProbes gives the probes their share of the wait. They get none of the extra time of
// a first attempt, which a new client needs to connect.
func (a *acquisition) awaitProbes() {
	ctx, cancel := a.Wait, func() {}
	if wait := a.Options.Wait; 0 < wait && wait < backend.FirstAttemptLimit {
		ctx, cancel = backend.WithTimeout(ctx, wait)
	}
	defer cancel()
	a.multi.awaitProbes(ctx)
}

// tryBatch acquires all claims of a batch or none.
func (a *acquisition) tryBatch(batch []*engine.Claim) (blocker *member, err error) {
	c, err := engine.TryAcquireAll(batch)
	if err != nil {
		c = batch[0]
	}
	if c == nil {
		return nil, nil
	}
	return a.memberOf(c), err
}

func (a *acquisition) memberOf(c *engine.Claim) *member {
	return a.singles[slices.IndexFunc(a.singles, func(m *member) bool { return m.claim == c })]
}

// tryQuorums runs one round for each missing quorum lock, in order.
func (a *acquisition) tryQuorums(members []*member) (blocker *member, err error) {
	for _, m := range members {
		if m.quorum == nil || !m.isMissing() {
			continue
		}
		a.staggered = true
		res := m.quorum.Round()
		if m.won = res.Hold; m.won != nil {
			continue
		}
		busy, err := m.quorum.LastOutcome()
		switch {
		case res.Refused != nil:
			return m, m.quorumError(res.Refused)
		case busy:
			return m, nil
		}
		return m, m.quorumError(err)
	}
	return nil, nil
}

// batches splits all into runs of consecutive elements that belong in the same batch.
func batches[T any](all []T, sameBatch func(a, b T) bool) (batches [][]T) {
	for len(all) > 0 {
		n := 1
		for n < len(all) && sameBatch(all[0], all[n]) {
			n++
		}
		batches, all = append(batches, all[:n:n]), all[n:]
	}
	return batches
}
