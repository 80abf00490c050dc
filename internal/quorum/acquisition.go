package quorum

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// Begin begins the acquisition of a group with these claims, a part of that call. Leave must follow.
func Begin(ctx context.Context, g *group.Group, call group.Call, claims []*engine.Claim) *Acquisition {
	a := &Acquisition{
		Group: g, Majority: Majority(len(claims)), ask: call.Options, ctx: ctx, wait: call.Wait, single: call.SingleAttempt,
		Lease: shortestLease(claims), wake: make(chan struct{}, 1), Done: call.End,
	}
	a.users.Store(1)
	for _, c := range claims {
		a.longest = max(a.longest, c.Lease())
		a.Members = append(a.Members, &Member{Claim: c})
	}
	return a
}

// Majority is how many of n servers have to say yes.
func Majority(n int) int { return n/2 + 1 }

// An Acquisition is one call of Lock for a quorum on its way, or the part of it that is a quorum lock's: all members are
// asked at once, round by round. What is exported of it may be written before the first round.
type Acquisition struct {
	Group    *group.Group
	Majority int // of the members
	Members  []*Member
	Lease    time.Duration // the shortest of the members'
	Span     tracing.Acquire
	Early    bool   // return as soon as a majority said yes. Not for re-entries: their hold count is the one that a majority reaches, so all replies are needed
	Done     func() // called when nobody uses the claims any more

	ask     locking.Acquire
	ctx     context.Context // the caller's
	wait    context.Context
	single  bool
	longest time.Duration // the longest lease of the members'
	wake    chan struct{} // messages of any member
	users   atomic.Int32  // of the claims: members that have not answered, and the call itself

	rounds int
	busy   bool  // by the last round others have some of what makes a majority
	last   error // what the last round came to
}

// Leave ends the call's use of the claims.
func (a *Acquisition) Leave() {
	if a.users.Add(-1) == 0 {
		a.Done()
	}
}

// Known is what the last round came to: busy, others have the lock; or an error.
func (a *Acquisition) Known() (busy bool, refusal error) { return a.busy, a.last }

// A Member is one server of the quorum.
type Member struct {
	Claim      *engine.Claim
	sync.Mutex // held from when a round asks the member until its answer, or the limit, is dealt with

	maybe atomic.Int64 // until when (Unix time, ns) the member may be locked by a round that had no answer
}

// shortestLease is what all members have: without one of the caller's, each client has its own.
func shortestLease(claims []*engine.Claim) time.Duration {
	lease := claims[0].Lease()
	for _, c := range claims {
		lease = min(lease, c.Lease())
	}
	return lease
}

// limit is how long one member may take to answer: a small part of the lease.
func limit(lease time.Duration) time.Duration {
	return min(max(lease/20, 100*time.Millisecond), LongestLimit, lease/2)
}

// LongestLimit is the most that one member gets to answer.
const LongestLimit = 500 * time.Millisecond

// drift is what is taken off the validity for clocks that run apart: 1 % and 2 ms, see
// https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
func drift(lease time.Duration) time.Duration { return lease/100 + 2*time.Millisecond }

// Run asks round by round, until there is a majority or the wait is over.
func (a *Acquisition) Run(inquiry backend.RetryState) (*group.Hold, error) {
	if err := a.Group.CheckReentry(a.ctx); err != nil {
		return nil, err
	}
	for {
		if a.wait.Err() != nil {
			return nil, a.over()
		}
		inquiry.LastTry = time.Now()
		res := a.Round()
		switch {
		case res.Hold != nil:
			return res.Hold, nil
		case res.Refused != nil:
			return nil, res.Refused
		}
		if !a.Again(res) {
			return nil, a.over()
		}
		if a.busy {
			inquiry.RecordBusy()
		} else {
			inquiry.RecordError(a.last, false)
			inquiry.LogIfProlonged(0)
		}
	}
}

// Again learns from a round that failed and waits before the next one; false if there is none.
func (a *Acquisition) Again(res Result) bool {
	contended := len(res.busy) > 0 && len(res.busy)+res.won >= a.Majority
	if contended || a.last == nil || a.wait.Err() == nil { // one that the end of the wait cut short tells less than those before
		a.busy, a.last = contended, backend.MarkUnavailable(res.err(len(a.Members)))
	}
	if a.single {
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

// over tells why the waiting ended.
func (a *Acquisition) over() error {
	err := a.last
	switch {
	case errors.Is(context.Cause(a.wait), locking.ErrClosed):
		return locking.ErrClosed
	case a.busy:
		err = locking.ErrNotAcquired
	case err == nil:
		err = backend.MarkUnavailable(backend.ErrNoReply) // the wait was over before the first round
	}
	return backend.WithContextError(a.ctx, err)
}

// pause waits before the next round: if others have the lock, for a message or the end of
// a lease; if nobody got a majority, for a random time, or those who meet would meet again.
func (a *Acquisition) pause(res Result, taken bool) bool {
	// Those who met are apart after a few times as long as a round takes.
	d := time.Millisecond + rand.N(max(res.took, time.Millisecond)<<min(a.rounds+1, 5))
	var wake chan struct{}
	if taken {
		d, wake = a.shortest(res), a.wake
		var deaf []error
		for _, c := range res.busy {
			if err := c.Subscribe(a.wake); err != nil {
				deaf = append(deaf, c.Lock.MemberError(err))
			}
		}
		if len(deaf) > len(a.Members)-a.Majority { // otherwise the timer has to do where messages are refused
			a.busy, a.last = false, errors.Join(deaf...)
			return false
		}
	}
	timer := time.NewTimer(min(d, longestPause))
	defer timer.Stop()
	select {
	case <-wake:
		a.Span.Event(tracing.EventWakeUp)
		return a.breathe()
	case <-timer.C:
		return true
	case <-a.wait.Done():
		return false
	}
}

// longestPause is how long a waiter waits at most, whatever it was told.
const longestPause = 5 * time.Second

// breathe lets the other members be released too, and whoever else was woken go first or
// last.
func (a *Acquisition) breathe() bool {
	timer := time.NewTimer(rand.N(3 * time.Millisecond))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-a.wait.Done():
		return false
	}
}

// shortest is when the first of the members that are taken may be free, but not later
// than a waiter asks anyway, and a little apart from others.
func (a *Acquisition) shortest(res Result) time.Duration {
	d := longestPause
	for _, c := range res.busy {
		d = min(d, c.BusyFor())
	}
	return max(d, 0) + time.Duration(10+rand.IntN(20))*time.Millisecond
}
