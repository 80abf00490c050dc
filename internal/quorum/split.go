package quorum

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// This file resolves a split vote among calls that cannot wait at a gate.
//
// Each of them keeps the members that it has won, and retries the others. The earlier its
// first member is in the global order, the longer it persists. The calls thus withdraw one by
// one, and the last one gets every member that is neither down nor held by a dead process.
//
// A call cannot tell a split vote from a holder that lacks some members. The number of retries
// is therefore fixed, and a call that has won nothing makes none.
//
// Exclusion: a kept member is a turn, as at a gate. It counts as one vote, within the trust
// window of its own acquire, and no caller trusts anything before it has n/2 + 1 such votes.
// Any two majorities share a server, also if n is even, whereas two halves need not. A retry is
// an ordinary acquire, so its lost reply or duplicate is rolled back under an owner that is not
// used again. The members of a killed process expire with their leases. Redisson and older
// clients see a kept member as busy, and give theirs up without a retry.

const (
	retriesPerRank = 3
	splitPause     = 5 * time.Millisecond // before each retry
)

// A splitRule is what a round does when only slow or unresponsive servers can decide it. Those
// are needed if a busy member is stale. Otherwise, waiting for them keeps the fast members
// divided between callers, and the lock runs at the pace of its slowest server.
type splitRule uint8

const (
	awaitSlow splitRule = iota
	skipSlow            // fail, because breakTie retries the busy members
	withdraw            // release the won members, and wait; breakTie acquires them again
)

// withdrawIfSplit applies the rule withdraw. A released member no longer counts as a vote.
func (r *round) withdrawIfSplit() {
	var released []*engine.Claim
	r.mu.Lock()
	if r.onSplit == withdraw && r.withdrawn == nil && r.isSplit() {
		released, r.withdrawn, r.won = r.won, r.won, nil
	}
	r.mu.Unlock()
	for _, c := range released { // outside the mutex, because it may need a round trip
		c.ReleaseAsync()
	}
}

// breaksTies reports whether the next round is followed by breakTie. A polling call has no gate
// either, but its next poll resolves a split just as well, unless a slow server prolongs it.
func (a *Acquisition) breaksTies() bool {
	isFirst := a.lastErr == nil && !a.busy && len(a.turns) == 0
	hasNoGate := isFirst && !a.hasTimeToProbe() || a.hasSlowMember() && a.pollingPolicy() != nil
	return hasNoGate && a.Group.OuterHold(a.ctx) == nil
}

// breakTie continues the failed round res if it may have been a split vote, and returns the
// result of the last round. The caller must release the call's turns unless that has a hold.
func (a *Acquisition) breakTie(res Result) Result {
	rank := 0
	for retries := 0; res.Hold == nil && res.Refused == nil && res.contended(a.Majority); retries++ {
		for _, m := range a.Members {
			granted := slices.Contains(res.granted, m.Claim)
			if granted {
				a.turns, m.kept = append(a.turns, m), true
			}
			if granted || slices.Contains(res.withdrawn, m.Claim) {
				rank = max(rank, a.rank(m))
			}
		}
		res.granted = nil
		if retries >= retriesPerRank*rank {
			break
		}
		if !group.Sleep(a.wait, splitPause) {
			break
		}
		a.record(res)
		a.releaseEndedTurns()
		res = a.runRound(skipSlow)
	}
	return res
}

// rank is highest for the first member in the global order. It is positive if m and the
// members after it make a majority.
func (a *Acquisition) rank(m *Member) int {
	rank := a.spare() + 1
	for _, other := range a.Members {
		if other.precedes(m) {
			rank--
		}
	}
	return rank
}
