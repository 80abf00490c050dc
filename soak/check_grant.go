package main

import (
	"cmp"
	"slices"
	"strings"
)

// This file reconstructs direct handoffs for the other checks. The hook does not see a
// grant: it is part of another client's release, whose reply does not name the new owner.
// See internal/advisory/handoff.go for the protocol.

const (
	grantLease = 1400 * ms
	// grantDelay replaces absentDelay if an unresponsive waiter may have got a grant.
	grantDelay = 2 * second
)

// namesOwner reports whether an operation is an attempt whose owner may get a grant.
func (e event) namesOwner() bool {
	_, number, _ := strings.Cut(e.Entry, "/")
	return strings.HasSuffix(e.Verb, ".acquire") && strings.HasPrefix(number, "0")
}

// succeeded reports whether an operation has found or made its owner the holder.
func (e event) succeeded() bool { return len(e.Reply) > 0 && e.Reply[0] == 1 && e.Verb != verbLeave }

// namingAttempts returns, for each owner that may get a grant, the attempts that named
// it, in the order in which they were sent.
func namingAttempts(events []event) map[string][]event {
	attempts := map[string][]event{}
	for _, e := range events {
		if e.namesOwner() {
			attempts[e.Owner] = append(attempts[e.Owner], e)
		}
	}
	for _, list := range attempts {
		slices.SortStableFunc(list, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
	}
	return attempts
}

// inferGrant must see the holds and operations in the order of their times. If e shows
// that an owner has the lock without a successful attempt, it adds the grant as an
// operation: a late, successful reply to that owner's first attempt, with grantLease. That
// attempt may still be in flight, if its caller has given up and e releases the grant.
func (a *analysis) inferGrant(e event, attempts []event) {
	if len(attempts) == 0 || attempts[0].Call > e.Time || e.Kind != kindAcquired && !e.succeeded() ||
		strings.HasSuffix(e.Verb, ".acquire") {
		return
	}
	first := attempts[0]
	grant := event{Kind: kindOp, Verb: first.Verb, Worker: first.Worker, Lock: first.Lock, Owner: e.Owner,
		Call: first.Call, Time: e.Time, Lease: grantLease, Reply: []int64{1, 1}}
	switch earlier := a.byOwner[e.Owner]; {
	case !slices.ContainsFunc(earlier, event.succeeded):
		a.grants[e.Owner] = grant
		a.addOperation(grant)
	case e.Kind == kindOp && mayBeGrantedAgain(e, earlier, attempts):
		a.addOperation(grant) // no caller trusts it, so it is not counted as a handoff
	}
}

// mayBeGrantedAgain reports whether the operation e may have found a grant that followed
// an earlier release of its owner. That takes an attempt that was executed after the
// release, and so recreated the entry. Unanswered attempts need no such rule, because
// the linear check already lets them acquire the lock.
func mayBeGrantedAgain(e event, earlier, attempts []event) bool {
	return slices.ContainsFunc(earlier, func(release event) bool {
		if !strings.HasSuffix(release.Verb, ".release") || !release.Unknown && !release.succeeded() {
			return false
		}
		sent := min(release.Call, e.Call) // the replies may have arrived in either order
		return slices.ContainsFunc(attempts, func(attempt event) bool {
			return len(attempt.Reply) > 0 && attempt.Call < e.Time && attempt.Time > sent
		})
	})
}

// grantedSpans returns the times in which a lock may have belonged to a grant that no
// reply had shown yet: from a release that may have made one, until it expired or an
// operation of another owner succeeded.
func (a *analysis) grantedSpans(lock string) (granted []span) {
	ops := slices.SortedFunc(slices.Values(a.ops[lock]), func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
	for i, release := range ops {
		if !release.MayGrant || !release.Unknown && !slices.Equal(release.Reply, []int64{1, 0, 1}) {
			continue
		}
		s := span{release.Call, lastEffect(release) + grantLease + clockError}
		for _, op := range ops[i+1:] {
			if op.Call > s.to {
				break
			}
			if op.succeeded() && op.Owner != release.Owner && !op.Reads {
				s.to = min(s.to, op.Time)
			}
		}
		granted = append(granted, s)
	}
	return granted
}

// withNarrowGrants moves the start of each grant in ops to that of the last operation with
// which another owner succeeded before it. A grant spans its owner's whole wait, so those
// of a long queue all overlap, and the search for an order would be exponential in their
// number. An order within the narrower intervals is valid for the original ones.
func (a *analysis) withNarrowGrants(ops []event) []event {
	if slices.ContainsFunc(ops, func(e event) bool { return e.Verb == "rlock.force" }) {
		return ops // a grant that was forced can also precede other owners
	}
	slices.SortStableFunc(ops, func(x, y event) int { return cmp.Compare(x.Time, y.Time) })
	for i, op := range ops {
		grant, granted := a.grants[op.Owner]
		// A grant that may have expired can also precede other owners.
		if !granted || op.Call != grant.Call || op.Time != grant.Time || op.Time-op.Call >= grantLease-clockError {
			continue
		}
		for j := i - 1; j >= 0 && ops[j].Time > op.Call; j-- {
			if ops[j].succeeded() && ops[j].Owner != op.Owner {
				ops[i].Call = max(ops[i].Call, ops[j].Call)
			}
		}
	}
	return ops
}
