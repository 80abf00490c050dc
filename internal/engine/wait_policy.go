package engine

import (
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// A waitPolicy says which waiting rules apply to a call. A caller is a single lock, or a claim
// that its WaitOptions describe: a multi lock that takes a turn (AmongSingles) or collects
// (KeepsOthers, once it has a member), or a quorum lock at its gate (FailFast).
type waitPolicy struct {
	WaitOptions // zero until Claim.Wait

	queuesApart    bool // it does not share the local wait queue of single locks
	acceptsHandoff bool
	mayOvertake    bool // it is a reader that can be told to pass waiting writers; see Watch
	mayStandBy     bool // it can afford to lose a few turns, if it has a long wait
	heedsBacklog   bool // see advisory.Bound
	datesFromCall  bool // its places in the queues count its waits for other members
}

func (a *acquisition) setWaitPolicy(options WaitOptions) {
	r, single := &a.lock.resource, !a.isClaim()
	a.policy = waitPolicy{
		WaitOptions:    options,
		acceptsHandoff: single && r.Sharing == holding.ExclusiveHandoff && a.options.Lease == 0 && a.options.MinHold == 0,
		mayOvertake:    single && r.Sharing == holding.Shared && r.Polling == nil,
		// At a semaphore or a read/write lock, an entry also reserves capacity.
		mayStandBy: !options.KeepsOthers && r.Sharing != holding.Counted && !r.ReadWrite,
		// A large multi lock would look like a backlog by itself.
		heedsBacklog:  !options.KeepsOthers && a.members < advisory.BacklogNames && !a.singleAttempt && !r.Fair,
		datesFromCall: !single,
		// A claim may have begun before the calls in the ordinary queue. A multi lock that takes
		// a turn joins them anyway: under overload, each queue gets the same number of turns.
		queuesApart: !single && !options.AmongSingles,
	}
}
