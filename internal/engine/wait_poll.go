package engine

import (
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/tracing"
)

// newPollingPolicy returns a policy of WithPolling that is ready to use, or nil.
func (l *Lock) newPollingPolicy() (policy backoff.BackOff) {
	if l.resource.Polling == nil {
		return nil
	}
	if policy = l.resource.Polling(); policy != nil {
		policy.Reset()
	}
	return policy
}

// PollingPolicy returns the claim's policy of WithPolling, or nil if it waits for
// notifications. All waits of the call share that policy.
func (c *Claim) PollingPolicy() backoff.BackOff {
	if c.polling == nil {
		c.polling = c.Lock.newPollingPolicy()
	}
	return c.polling
}

// poll retries at the intervals that policy returns, without subscribing to
// notifications. After an error it uses the client's retry policy instead. waited reports
// whether the attempt before the successful one found the lock busy.
func (a *acquisition) poll(policy backoff.BackOff) (h *holding.Hold, waited bool, err error) {
	if policy == nil {
		return nil, false, backend.ErrNilPollingPolicy
	}
	retry := a.newRetryState()
	r := &initialAcquire{a: a}
	a.polling = true
	defer func() { a.polling = false }()
	defer r.removeMarker()
	for {
		retry.LastAttempt = time.Now()
		keepWaiting := false
		switch result := a.attemptInWait(r); result.kind {
		case acquired:
			waited, _ = retry.LastOutcome()
			return result.hold, waited, nil
		case failed:
			if !backend.CanRetry(result.err) || a.endsWait(result.err) {
				return nil, false, result.err
			}
			keepWaiting = retry.WaitToRetryShared(a.waitCtx, result.err, a.sharedOr(nil))
		case lockBusy:
			retry.RecordBusy()
			a.span.Waiting()
			pause, stays := a.delayPause()
			if !stays {
				pause = retry.NextPoll(a.ctx, a.waitCtx, policy, a.timeToPoll())
			}
			keepWaiting = a.backend.Sleep(a.waitCtx, pause, a.backend.Closed)
			if !keepWaiting && a.waitCtx.Err() == nil && a.backend.Running.Err() == nil {
				return nil, false, a.busyError(a.holderExpiry) // the policy returned backoff.Stop
			}
		}
		if !keepWaiting {
			return nil, false, a.waitError(retry.LastOutcome())
		}
		a.span.Event(tracing.EventRetry)
	}
}

// timeToPoll estimates how long a polling call takes from an attempt to its return.
func (a *acquisition) timeToPoll() time.Duration {
	roundTrip := a.backend.Sender.RoundTrip(a.lock.resource.Key)
	if a.batch != nil {
		roundTrip *= 2 // after a pause, ExecOnce first verifies its connection
	}
	return roundTrip + a.policy.Reserve
}
