package multilock

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/internal/script"
)

// attempt tries once to acquire all missing members, and keeps those that it gets. If several
// members block it, the outcome names one that failed rather than a busy one.
//
// A reentry extends the lease of the caller's own hold, and a release cannot undo that. Such
// members therefore come last, when no other owner can make the call fail.
func (a *acquisition) attempt() outcome {
	for slices.ContainsFunc(a.members, (*member).isMissing) {
		if a.Wait.Err() != nil {
			return endCall(a.waitError(nil))
		}
		next := wanted(a.members)
		if len(next) == 0 {
			next = a.members
		}
		if result := a.try(next); result.kind != unblocked && !a.outwaitsRival(result) {
			return result
		}
	}
	return outcome{kind: unblocked}
}

// try tries once to acquire those of the given members that are missing. Its outcome is
// unblocked, memberBusy or memberFailed. After a late reply, any member may be missing although
// the outcome is unblocked; see stall.go.
func (a *acquisition) try(members []*member) outcome {
	result := a.trySingles(missingClaims(members))
	for errors.Is(result.err, script.ErrSplit) && a.Wait.Err() == nil { // the batches have changed
		result = a.trySingles(missingClaims(members))
	}
	if result.kind != unblocked || len(missingClaims(members)) > 0 {
		return result
	}
	return a.tryQuorums(members)
}

// trySingles tries the batches of missing single locks concurrently. A call without a wait
// tries them in order instead, so that two such calls cannot both fail each other. If a server is
// stalled, the call tries only a batch there, and holds nothing meanwhile.
func (a *acquisition) trySingles(missing []*engine.Claim) outcome {
	if len(missing) == 0 {
		return outcome{kind: unblocked}
	}
	a.awaitProbes()
	if !a.multi.isOrdered() {
		// A server has turned out to be a cluster, so its keys are ordered by slot.
		slices.SortStableFunc(a.singles, func(x, y *member) int { return x.claim.Lock.Compare(y.claim.Lock) })
		slices.SortStableFunc(missing, func(x, y *engine.Claim) int { return x.Lock.Compare(y.Lock) })
	}
	a.span.Attempt()
	all := batches(missing, func(c, other *engine.Claim) bool { return c.Lock.CanShareCall(other.Lock) })
	a.staggered = len(all[0]) < len(a.members)
	if !a.staggered {
		return a.tryBatch(all[0])
	}
	if i := slices.IndexFunc(all, func(batch []*engine.Claim) bool { return a.isStalled(batch[0]) }); i >= 0 {
		a.backOff(a.members, nil)
		return a.tryBatch(all[i])
	}
	if len(all) > 1 && !a.SingleAttempt {
		return a.tryConcurrently(all, missing)
	}
	for _, batch := range all {
		var result outcome
		a.backOffIfLate(batch[0].Latency(), among(batch), nil, func() { result = a.tryBatch(batch) })
		if result.kind != unblocked {
			return result
		}
	}
	return outcome{kind: unblocked}
}

// tryConcurrently tries all batches, which consist of the missing claims.
func (a *acquisition) tryConcurrently(all [][]*engine.Claim, missing []*engine.Claim) outcome {
	var results []outcome
	granted := make(chan []*engine.Claim, len(all))
	a.backOffIfLate(highestLatency(missing), among(missing), granted, func() {
		// Each request is bounded by the wait and the timeout of an attempt.
		results, _ = group.Parallel(all, func(batch []*engine.Claim) (outcome, error) {
			result := a.tryBatch(batch)
			if result.kind == unblocked {
				granted <- batch
			}
			return result, nil
		})
	})
	for _, kind := range []outcomeKind{memberFailed, memberBusy} {
		if i := slices.IndexFunc(results, func(r outcome) bool { return r.kind == kind }); i >= 0 {
			return results[i]
		}
	}
	return outcome{kind: unblocked}
}

// among returns a function that reports whether a member has one of the claims.
func among(claims []*engine.Claim) func(*member) bool {
	return func(m *member) bool { return slices.Contains(claims, m.claim) }
}

// awaitProbes gives the probes their share of the wait. They get none of the extra time of
// a first attempt, which a new client needs to connect.
func (a *acquisition) awaitProbes() {
	ctx, cancel := a.Wait, func() {}
	if wait := a.Options.Wait; 0 < wait && wait < backend.FirstAttemptLimit {
		ctx, cancel = context.WithTimeout(ctx, wait)
	}
	defer cancel()
	a.multi.awaitProbes(ctx)
}

// tryBatch acquires all claims of a batch or none.
func (a *acquisition) tryBatch(batch []*engine.Claim) outcome {
	replied := expectReply(batch[0].Lock)
	busy, err := engine.TryAcquireAll(batch)
	if err != nil {
		return failedAt(a.memberOf(batch[0]), err)
	}
	replied()
	if busy != nil {
		busy.MeetRefusal()
		return busyAt(a.memberOf(busy))
	}
	return outcome{kind: unblocked}
}

func (a *acquisition) memberOf(c *engine.Claim) *member {
	return a.singles[slices.IndexFunc(a.singles, func(m *member) bool { return m.claim == c })]
}

// tryQuorums runs one round for each missing quorum lock, in order.
func (a *acquisition) tryQuorums(members []*member) outcome {
	for _, m := range members {
		if m.quorum == nil || !m.isMissing() {
			continue
		}
		a.staggered = true
		var res quorum.Result
		a.backOffIfLate(m.quorum.RoundTrip(), func(other *member) bool { return other == m }, nil, func() { res = m.quorum.Round() })
		m.won = res.Hold
		if m.won != nil {
			continue
		}
		busy, err := m.quorum.LastOutcome()
		switch {
		case res.Refused != nil:
			return failedAt(m, m.quorumError(res.Refused))
		case busy:
			return busyAt(m)
		}
		return failedAt(m, m.quorumError(err))
	}
	return outcome{kind: unblocked}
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
