package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// NewAcquisition starts the acquisition of quorum lock g. claims are the claims of call
// that belong to g. The caller must call Unref when it has finished.
func NewAcquisition(ctx context.Context, g *group.Group, call group.Call, claims []*engine.Claim) *Acquisition {
	a := &Acquisition{
		Group: g, Majority: Majority(len(claims)), options: call.Options,
		ctx: ctx, wait: call.Wait, singleAttempt: call.SingleAttempt,
		Lease: shortestLease(claims), wake: make(chan struct{}, 1), EndClaims: call.End,
	}
	a.refs.Store(1)
	for _, c := range claims {
		a.longestLease = max(a.longestLease, c.Lease())
		a.Members = append(a.Members, &Member{Claim: c})
	}
	return a
}

// Majority returns how many of n servers must grant the lock.
func Majority(n int) int { return n/2 + 1 }

// An Acquisition is one Lock call of a quorum lock, or a quorum lock's share of a multi
// lock's call. It proceeds in rounds, each of which tries all members concurrently. The
// exported fields may be set before the first round.
type Acquisition struct {
	Group    *group.Group
	Majority int // the number of members that must grant the lock
	Members  []*Member
	Lease    time.Duration // the shortest of the members' leases
	Span     tracing.Acquire
	// ReturnEarly ends a round as soon as a majority has granted the lock. A reentry must
	// not set it: its hold count is the one that a majority reaches, so it needs all
	// replies.
	ReturnEarly bool
	EndClaims   func() // called when the claims are no longer in use

	options       locking.Acquire
	ctx           context.Context // the caller's context
	wait          context.Context
	singleAttempt bool
	longestLease  time.Duration
	wake          chan struct{} // receives pub/sub notifications from any member
	refs          atomic.Int32  // users of the claims: the call and each uncounted vote

	rounds     int
	busy       bool            // in the last round, other owners prevented a majority
	lastErr    error           // why the last round failed
	busyClaims []*engine.Claim // the members that other owners held in the last contended round

	unrecognized backend.UnrecognizedStreak
}

// Unref drops one reference to the claims. The last one calls EndClaims, which can be
// after Lock has returned, because replies may still be outstanding.
func (a *Acquisition) Unref() {
	if a.refs.Add(-1) == 0 {
		a.EndClaims()
	}
}

// LastOutcome returns the outcome of the last failed round. busy means that other owners
// prevented a majority. Otherwise err explains the failure.
func (a *Acquisition) LastOutcome() (busy bool, err error) { return a.busy, a.lastErr }

// A Member is one server of the quorum.
type Member struct {
	Claim *engine.Claim
	// The mutex keeps rounds from using the claim concurrently. A round locks it before
	// it sends the acquire, and unlocks it after it has processed the reply or timeout.
	sync.Mutex

	// The time, in Unix nanoseconds, until which an acquire that got no reply may keep
	// the member locked.
	unansweredUntil atomic.Int64
}

// shortestLease returns the shortest lease among the claims. The leases can differ if the
// caller set no fixed lease, because each member then uses its own watchdog lease.
func shortestLease(claims []*engine.Claim) time.Duration {
	lease := claims[0].Lease()
	for _, c := range claims {
		lease = min(lease, c.Lease())
	}
	return lease
}

// roundTimeout returns how long a round waits for a member's reply. It is a small part of
// the lease, so that an unresponsive server does not use up the validity.
func roundTimeout(lease time.Duration) time.Duration {
	return min(max(lease/20, 100*time.Millisecond), MaxRoundTimeout, lease/2)
}

// MaxRoundTimeout is the longest that a round waits for a member's reply.
const MaxRoundTimeout = 500 * time.Millisecond

// drift returns the allowance for clock drift that is subtracted from the validity: 1% of
// the lease plus 2 ms. See
// https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
func drift(lease time.Duration) time.Duration { return lease/100 + 2*time.Millisecond }

// Run runs rounds until one wins a majority, the lock is refused, or the wait ends.
func (a *Acquisition) Run(retry backend.RetryState) (*group.Hold, error) {
	if err := a.Group.CheckReentry(a.ctx); err != nil {
		return nil, err
	}
	for {
		if a.wait.Err() != nil {
			return nil, a.waitError()
		}
		retry.LastAttempt = time.Now()
		res := a.Round()
		switch {
		case res.Hold != nil:
			return res.Hold, nil
		case res.Refused != nil:
			return nil, res.Refused
		}
		if !a.WaitToRetry(res) {
			return nil, a.waitError()
		}
		if a.busy {
			retry.RecordBusy()
		} else {
			retry.RecordError(a.lastErr, false)
			retry.LogIfProlonged(0)
		}
	}
}

// WaitToRetry records the outcome of a failed round and waits until the next one is due.
// It returns false if there is to be no further round.
func (a *Acquisition) WaitToRetry(res Result) bool {
	contended := len(res.busy) > 0 && len(res.busy)+res.won >= a.Majority
	// A round that was interrupted by the end of the wait is less informative than the
	// previous one, so it replaces that outcome only if it found contention.
	if contended || a.lastErr == nil || a.wait.Err() == nil {
		a.busy, a.lastErr = contended, backend.MarkUnavailable(res.err(len(a.Members)))
	}
	if contended {
		a.busyClaims = res.busy
	}
	if a.singleAttempt || a.unrecognized.Record(a.blockedByErrorReplies(res)) {
		return false
	}
	if contended {
		a.Span.Waiting()
	}
	if !a.pause(res, contended && res.won == 0) {
		return false
	}
	a.rounds++
	a.Span.Event(tracing.EventRetry)
	return true
}

// blockedByErrorReplies reports whether refusals and unrecognized errors rule out a
// majority. If refusals alone do, the call has already ended.
func (a *Acquisition) blockedByErrorReplies(res Result) bool {
	usable := len(a.Members)
	for _, err := range res.errs {
		if script.IsUnrecognized(err) || script.ClassOf(err) == script.Refused {
			usable--
		}
	}
	return usable < a.Majority
}

// waitError returns the error for a call that ends without the lock.
func (a *Acquisition) waitError() error {
	err := a.lastErr
	switch {
	case errors.Is(context.Cause(a.wait), locking.ErrClosed):
		return locking.ErrClosed
	case a.busy:
		return a.NameBusyMembers(backend.WithContextError(a.ctx, locking.ErrNotAcquired))
	case err == nil:
		// The wait ended before the first round.
		err = backend.MarkUnavailable(backend.ErrNoReply)
	}
	return backend.WithContextError(a.ctx, err)
}

// NameBusyMembers adds to err the members that other owners held in the last contended
// round.
func (a *Acquisition) NameBusyMembers(err error) error {
	var names []string
	for _, m := range a.Members { // in the caller's order, not that of the replies
		if l := m.Claim.Lock; slices.Contains(a.busyClaims, m.Claim) {
			names = append(names, l.Server().Member(l.Name()))
		}
	}
	if len(names) == 0 {
		return err
	}
	return fmt.Errorf("%s: %w", strings.Join(names, ", "), err)
}

// pause waits before the next round. If other owners hold the lock, it waits for a
// release notification or for a lease to expire. Otherwise it backs off for a random
// time, so that contenders that split the vote do not collide again.
//
// It returns false if the wait ends, or if subscribing fails on so many members that the
// rest are not a majority.
func (a *Acquisition) pause(res Result, heldByOthers bool) bool {
	// A random delay of a few times the round's duration separates the contenders.
	d := time.Millisecond + rand.N(max(res.took, time.Millisecond)<<min(a.rounds+1, 5))
	var wake chan struct{}
	if heldByOthers {
		d, wake = a.busyDelay(res), a.wake
		var subscribeErrs []error
		for _, c := range res.busy {
			if err := c.Subscribe(a.wake); err != nil {
				subscribeErrs = append(subscribeErrs, c.Lock.MemberError(err))
			}
		}
		// With fewer failures, the timer covers the members without a subscription.
		if len(subscribeErrs) > len(a.Members)-a.Majority {
			a.busy, a.lastErr = false, errors.Join(subscribeErrs...)
			return false
		}
	}
	timer := time.NewTimer(min(d, maxPause))
	defer timer.Stop()
	select {
	case <-wake:
		a.Span.Event(tracing.EventWakeUp)
		return a.sleepAfterWakeUp()
	case <-timer.C:
		return true
	case <-a.wait.Done():
		return false
	}
}

// maxPause limits the time between rounds, whatever TTL the servers reported.
const maxPause = 5 * time.Second

// sleepAfterWakeUp waits up to 3 ms after a notification. That gives the holder time to
// release its other members, and spreads out the waiters that were woken together. It
// returns false if the wait ends first.
func (a *Acquisition) sleepAfterWakeUp() bool {
	timer := time.NewTimer(rand.N(3 * time.Millisecond))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-a.wait.Done():
		return false
	}
}

// busyDelay returns the time until the first busy member may expire, at most maxPause,
// plus jitter to separate this waiter from others.
func (a *Acquisition) busyDelay(res Result) time.Duration {
	d := maxPause
	for _, c := range res.busy {
		d = min(d, c.BusyFor())
	}
	return max(d, 0) + time.Duration(10+rand.IntN(20))*time.Millisecond
}
