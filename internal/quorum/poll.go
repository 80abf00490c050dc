package quorum

import (
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/group"
)

// pollingPolicy returns the policy of the first member with WithPolling, or nil. One such
// member makes the whole lock poll, because a call at a gate subscribes on all servers.
func (a *Acquisition) pollingPolicy() backoff.BackOff {
	for _, m := range a.Members {
		if policy := m.Claim.PollingPolicy(); policy != nil {
			return policy
		}
	}
	return nil
}

// awaitPoll blocks after a contended round, until the next one is due. It returns false if
// the policy stops or the wait ends first.
func (a *Acquisition) awaitPoll(retry *backend.RetryState, policy backoff.BackOff, res Result) bool {
	roundTrip := a.RoundTrip()
	if res.won > 0 {
		// Callers with equal intervals would otherwise split the vote again.
		group.Sleep(a.wait, rand.N(2*roundTrip+time.Millisecond))
	}
	pause, stays := a.Members[0].Claim.DelayPause()
	if !stays {
		pause = retry.NextPoll(a.ctx, a.wait, policy, roundTrip+a.Reserve)
	}
	return pause != backoff.Stop && group.Sleep(a.wait, pause)
}
