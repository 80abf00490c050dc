package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// A waitPolicy says which waiting rules apply to a call. The rules read only the policy, so
// setWaitPolicy is the one place that distinguishes these kinds of caller:
//
//	caller                         local queue  handoff  stands by  heeds a backlog
//	single lock                    ordinary     yes      yes        yes
//	multi lock, taking a turn      ordinary     no       yes        unless it is large
//	multi lock, collecting         "member"     no       yes        unless it is large
//	quorum lock, at its gate       "member"     no       yes        unless it is large
//	quorum hold, adding a member   ordinary     no       yes        unless it is large
//	any that keeps other members   "member"     no       no         no
//
// The lock's type and the call's options narrow that further.
type waitPolicy struct {
	// queue is the purpose of its local wait queue. A quorum lock's gate and a collecting
	// multi lock have a separate one, because their calls may have begun before those in the
	// ordinary queue. Other multi locks do not: under overload, each queue gets the same
	// number of turns, however many callers it has.
	queue string

	acceptsHandoff bool
	mayOvertake    bool // it is a reader that can be told to pass waiting writers; see Watch
	mayStandBy     bool // it can afford to lose a few turns, if it has a long wait
	heedsBacklog   bool // see advisory.Bound
	failFast       bool // it returns the error of an attempt instead of retrying
	blocksOthers   bool // it keeps other members, for which callers may be waiting

	// Its places in the queues date from the start of the call, and that in the advisory queue
	// from seniority before that.
	datesFromCall bool
	seniority     time.Duration

	// It is late that much earlier. If staysLong is set, it takes the reserve from the part of
	// its margin that is rarely needed, because under overload, turns go to the waiters that
	// stay longest.
	reserve   time.Duration
	staysLong bool
}

// setWaitPolicy computes the call's policy. options are zero except in Claim.Wait.
func (a *acquisition) setWaitPolicy(options WaitOptions) {
	r, single := &a.lock.resource, !a.isClaim()
	a.policy = waitPolicy{
		acceptsHandoff: single && r.Sharing == holding.ExclusiveHandoff && a.options.Lease == 0 && a.options.MinHold == 0,
		mayOvertake:    single && r.Sharing == holding.Shared && r.Polling == nil,
		// At a semaphore or a read/write lock, an entry also reserves capacity.
		mayStandBy: !options.KeepsOthers && r.Sharing != holding.Counted && !r.ReadWrite,
		// A large multi lock would look like a backlog by itself.
		heedsBacklog:  !options.KeepsOthers && a.members < advisory.BacklogNames && !a.singleAttempt && !r.Fair,
		failFast:      options.FailFast,
		blocksOthers:  options.KeepsOthers,
		datesFromCall: !single,
		seniority:     options.Seniority,
		reserve:       options.Reserve,
		staysLong:     options.AmongSingles,
	}
	if !single && !options.AmongSingles {
		a.policy.queue = "member"
	}
}
