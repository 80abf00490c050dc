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

// inferGrant must see the holds and operations in the order of their times. If e shows
// that an owner has the lock without a successful attempt, it adds the grant as an
// operation: a late, successful reply to that owner's first attempt, with grantLease.
func (a *analysis) inferGrant(e event) {
	if e.Kind != kindAcquired && !e.succeeded() {
		return
	}
	var grant event
	for _, op := range a.byOwner[e.Owner] {
		if op.succeeded() {
			return
		}
		if op.namesOwner() && (grant.Call == 0 || op.Call < grant.Call) {
			grant = event{Kind: kindOp, Verb: op.Verb, Worker: op.Worker, Lock: op.Lock, Owner: op.Owner,
				Call: op.Call, Time: e.Time, Lease: grantLease, Reply: []int64{1, 1}}
		}
	}
	if grant.Call != 0 && !strings.HasSuffix(e.Verb, ".acquire") {
		a.grants[e.Owner] = grant
		a.addOperation(grant)
	}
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
