package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
)

// cleanupTimeout is how long a failed call waits for Redis to confirm a cleanup. It
// counts from the start of each cleanup, so the waits of a multi lock's members do not
// add up.
const cleanupTimeout = 100 * time.Millisecond

// A cleanup is the background removal of something that blocks other callers: a queue
// entry, a waiting writer's marker, or a member of an incomplete multi lock.
//
// A failed call waits for its cleanups, even if it was canceled, because the process may
// exit or be frozen as soon as the call returns. Mutual exclusion does not depend on the
// wait. If the wait times out, the rollback continues. If the process dies, the state
// expires.
type cleanup struct {
	owner    *holding.Owner // whose rollback is awaited; nil if call is set
	call     *script.Call
	deadline time.Time
}

// trackCleanup makes awaitCleanups wait for the rollback that is being started for o, if
// any.
func (a *acquisition) trackCleanup(o *holding.Owner) { a.track(cleanup{owner: o}) }

// trackCleanupCall makes awaitCleanups wait for call.
func (a *acquisition) trackCleanupCall(call *script.Call) { a.track(cleanup{call: call}) }

func (a *acquisition) track(next cleanup) {
	now := time.Now()
	next.deadline = now.Add(cleanupTimeout)
	a.cleanups = slices.DeleteFunc(a.cleanups, func(c cleanup) bool { return now.After(c.deadline) })
	a.cleanups = append(a.cleanups, next)
}

// awaitCleanups waits for the tracked cleanups, for at most cleanupTimeout in total.
func (a *acquisition) awaitCleanups() {
	for _, c := range a.cleanups {
		if c.owner != nil {
			c.owner.AwaitRollback(c.deadline)
			continue
		}
		select {
		case <-c.call.Done:
		case <-time.After(time.Until(c.deadline)):
		}
	}
}

// A claimSet is the claims of one call.
type claimSet struct {
	claims   []Claim
	ended    atomic.Int32
	requests atomic.Int64 // see backend.NewMemberTrace

	// async is set by Claim.Start. The claims of a quorum round may be ended by the batch
	// worker that delivers the last reply, which must not block.
	async atomic.Bool
}

// endClaim is called once per claim. If the call has failed, the last claim to end waits
// for the cleanups of all claims, which have all been started by then.
func (s *claimSet) endClaim() {
	if int(s.ended.Add(1)) < len(s.claims) || s.async.Load() {
		return
	}
	for i := range s.claims {
		if s.claims[i].hold != nil {
			return // waiting would use up the lease
		}
	}
	for i := range s.claims {
		s.claims[i].a.awaitCleanups()
	}
}
