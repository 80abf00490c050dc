package engine

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A failed call waits for Redis to confirm a cleanup for cleanupTimeout, or for cleanupTrips
// round trips if that is longer. The time counts from the start of each cleanup, so the waits
// of a multi lock's members do not add up.
const (
	cleanupTimeout = 100 * time.Millisecond
	// cleanupTrips allows for an acquire in flight and its release, each with a check of the
	// server or the connection.
	cleanupTrips = 5
	// maxCleanupTrip limits the wait to a second.
	maxCleanupTrip = 200 * time.Millisecond
)

// A cleanup is the background removal of something that blocks other callers: a lock that
// an acquire may have taken without becoming a hold, a queue entry, a waiting writer's
// marker, or a member of an incomplete multi or quorum lock.
//
// A failed call waits for its cleanups, even if it was canceled, because the process may
// exit or be frozen as soon as the call returns. Mutual exclusion does not depend on the
// wait. If the wait times out, the rollback continues. If the process dies, the state
// expires.
type cleanup struct {
	owner    *holding.Owner // whose rollback is awaited; nil if call is set
	call     *script.Call
	deadline time.Time
	// maxSilence ends the wait early if the server has not replied to anything for so long,
	// which may be the case from the start.
	maxSilence time.Duration
}

// trackCleanup makes awaitCleanups wait for the rollback that is being started for o, if
// any.
func (a *acquisition) trackCleanup(o *holding.Owner) { a.track(cleanup{owner: o}) }

// trackCleanupCall makes awaitCleanups wait for call.
func (a *acquisition) trackCleanupCall(call *script.Call) { a.track(cleanup{call: call}) }

func (a *acquisition) track(next cleanup) {
	// The latency would make the callers of an overloaded server even later.
	now, trip := time.Now(), min(a.backend.Sender.Distance(a.lock.resource.Key), maxCleanupTrip)
	next.deadline = now.Add(max(cleanupTimeout, cleanupTrips*trip))
	next.maxSilence = max(cleanupTimeout, cleanupTrips*trip/2)
	a.cleanups = slices.DeleteFunc(a.cleanups, func(c cleanup) bool { return now.After(c.deadline) })
	a.cleanups = append(a.cleanups, next)
}

// awaitCleanups waits for the tracked cleanups.
func (a *acquisition) awaitCleanups() {
	for _, c := range a.cleanups {
		for done := c.done(); done != nil; {
			silence := a.backend.Sender.Silence(a.lock.resource.Key)
			left := min(time.Until(c.deadline), c.maxSilence-silence)
			if left <= 0 {
				break
			}
			select {
			case <-done:
				done = nil
			case <-time.After(left):
			}
		}
	}
}

// done returns a channel that is closed when c is complete, or nil if it had nothing to do.
func (c cleanup) done() <-chan struct{} {
	if c.owner != nil {
		return c.owner.RollbackSettled()
	}
	return c.call.Done
}

// AwaitCleanups waits briefly until what the claim has released or rolled back is gone from
// Redis. Call it for each claim of a failed call, after all of them have been released. No
// attempt may be in progress.
func (c *Claim) AwaitCleanups() { c.a.awaitCleanups() }
