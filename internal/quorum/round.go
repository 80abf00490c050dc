package quorum

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// A round tries every member once, concurrently and with a short timeout. A member that
// is granted after the round has been decided joins the hold, or is released if it
// cannot.
type round struct {
	a       *Acquisition
	start   time.Time
	outer   *group.Hold // the hold that this call reenters, or nil
	onSplit splitRule

	// ctx expires with the round; see startTimers. It outlives the Lock call, so that members
	// can still reply after the hold has begun.
	ctx        context.Context
	cancel     func()
	stopTimers func()

	votes     []*vote        // one per member that the previous round was no longer using
	uncounted sync.WaitGroup // the votes for which count has not returned

	mu          sync.Mutex
	won         []*engine.Claim
	withdrawn   []*engine.Claim // won, but already released; see splitRule
	busy        []*engine.Claim
	errs        []error
	refused     error
	expired     bool // a majority was won, but with no validity left
	outstanding int  // members that have not replied
	awaited     int  // outstanding members that were not marked unresponsive
	prompt      int  // awaited members that are not slow
	decided     bool
	hold        *group.Hold
	changed     chan struct{} // signals that the round can be decided; capacity 1
}

// Round tries all members and returns when the round is decided (see canDecide), it
// expires, or the caller's wait ends. If it fails, it releases the members that it won in
// the background. The call's turns count as votes, and are not released.
func (a *Acquisition) Round() Result {
	var res Result
	if a.breaksTies() {
		defer a.releaseTurns(nil)
		res = a.breakTie(a.runRound(withdraw))
	} else {
		res = a.runRound(awaitSlow)
		a.recordVotes(res)
	}
	if res.Hold != nil {
		a.turns = nil
		return res
	}
	for _, m := range a.turns {
		m.kept = true
	}
	for _, c := range res.granted {
		c.ReleaseAsync() // the claim's next acquire uses a new owner, unless it reenters
	}
	a.record(res)
	return res
}

func (a *Acquisition) runRound(onSplit splitRule) Result {
	r := &round{a: a, onSplit: onSplit, start: time.Now(), outer: a.Group.OuterHold(a.ctx), changed: make(chan struct{}, 1)}
	pace := a.pace()
	a.Span.Attempt()
	votes := make([]*vote, 0, len(a.Members))
	for _, m := range a.turns {
		r.won = append(r.won, m.Claim)
	}
	for _, m := range a.Members {
		if slices.Contains(a.turns, m) {
			continue
		}
		if !m.TryLock() {
			r.errs = append(r.errs, m.Claim.Lock.MemberError(backend.ErrNoReply))
			continue // the previous round is still using the member
		}
		v := &vote{Member: m, wasUnresponsive: m.Claim.Lock.Server().IsUnresponsive(), wasSlow: pace.isSlow(m)}
		votes = append(votes, v)
		r.expect(v, 1)
	}
	r.votes = votes
	r.startTimers(pace.timeout(a.Lease))
	if len(votes) == 0 {
		r.stop()
	}
	a.refs.Add(int32(len(votes)))
	r.uncounted.Add(len(votes))
	for _, v := range votes {
		v.Claim.SetWaitContext(r.ctx)
		// Callers for which this server is not slow may wait there, and would never find it free.
		v.Claim.YieldToQueue(v.wasSlow && slices.ContainsFunc(a.turns, v.precedes))
		r.send(v)
	}
	var giveUp <-chan time.Time
	for !r.decide(false) {
		select {
		case <-r.changed:
			r.withdrawIfSplit()
			r.mu.Lock()
			if r.mayGiveUp() && giveUp == nil {
				giveUp = time.After(r.grace())
			}
			r.mu.Unlock()
		case <-giveUp:
			r.decide(true)
		case <-r.ctx.Done():
			r.decide(true)
		case <-a.wait.Done():
			r.decide(true)
			if r.hold == nil {
				r.markStragglers()
				r.cancel() // the remaining replies are no longer needed
				a.canceled = r
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return Result{
		r.hold, r.refused, r.grants(), r.won[len(a.turns):], r.withdrawn, slices.Clone(r.busy),
		append(slices.Clone(r.errs), r.noReplyErrors()...), r.firstFailure(), r.expired, time.Since(r.start),
	}
}

// startTimers sets r.ctx. After half of timeout, the acquires without a reply are sent again.
// From timeout on, the round expires as soon as it no longer lacks the replies of a majority.
// The timeout thus limits what a minority can cost, and a distant majority has until
// majorityTimeout.
func (r *round) startTimers(timeout time.Duration) {
	limited, endLimit := context.WithTimeout(context.WithoutCancel(r.a.ctx), majorityTimeout(r.a.Lease))
	ctx, cancel := context.WithCancelCause(limited)
	r.ctx, r.cancel = backend.ReportExpiry(ctx), endLimit
	collectAll := func() {
		for _, v := range r.votes {
			r.collect(v)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var timer *time.Timer
	var overdue bool
	timer = time.AfterFunc(timeout/2, func() {
		r.mu.Lock()
		expires := overdue && !r.lacksReplies() || ctx.Err() != nil
		overdue = !r.lacksReplies() || time.Since(r.start) < timeout
		if !expires {
			timer.Reset(timeout / 2)
		}
		r.mu.Unlock()
		if expires {
			cancel(context.DeadlineExceeded)
		}
		collectAll()
	})
	stopCollect := context.AfterFunc(ctx, collectAll)
	r.stopTimers = func() { stopCollect(); timer.Stop() }
}

// expect adds n to the counts of outstanding votes that include v.
func (r *round) expect(v *vote, n int) {
	r.outstanding += n
	if v.wasUnresponsive {
		return
	}
	r.awaited += n
	if !v.wasSlow {
		r.prompt += n
	}
}

// noReplyErrors returns an error for each member that has not replied, or nil if the
// round produced a hold. r.mu must be held.
func (r *round) noReplyErrors() (errs []error) {
	if r.hold != nil || r.outstanding == 0 {
		return nil
	}
	for _, v := range r.votes {
		switch {
		case v.counted:
		case v.noReplyErr != nil:
			errs = append(errs, v.noReplyErr)
		default:
			errs = append(errs, v.Claim.Lock.MemberError(backend.ErrNoReply))
		}
	}
	return errs
}

// firstFailure returns the first member that returned an error or timed out, or nil. It must not
// depend on the order of the replies, or one outage would be logged by several members' clients.
// r.mu must be held.
func (r *round) firstFailure() *engine.Claim {
	for _, v := range r.votes {
		if v.failed || !v.counted && errors.Is(r.ctx.Err(), context.DeadlineExceeded) {
			return v.Claim
		}
	}
	return nil
}

// stop cancels the round's timers and context once no reply is outstanding.
func (r *round) stop() {
	r.stopTimers()
	r.cancel()
}
