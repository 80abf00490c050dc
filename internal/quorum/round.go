package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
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

	votes []*vote // one per member that the previous round was no longer using

	mu          sync.Mutex
	won         []*engine.Claim
	withdrawn   []*engine.Claim // won, but already released; see splitRule
	busy        []*engine.Claim
	errs        []error
	failed      *engine.Claim // the latest member that returned an error
	refused     error
	expired     bool // a majority was won, but with no validity left
	outstanding int  // members that have not replied
	awaited     int  // outstanding members that were not marked unresponsive
	prompt      int  // awaited members that are not slow
	decided     bool
	hold        *group.Hold
	changed     chan struct{} // signals that the round can be decided; capacity 1
}

// A Result is the state of a round when it was decided.
type Result struct {
	Hold *group.Hold
	// Refused is set if retrying is pointless: too many servers refused permanently, or
	// the hold being reentered is lost.
	Refused error

	won       int
	granted   []*engine.Claim // the won members, except the call's turns
	withdrawn []*engine.Claim
	busy      []*engine.Claim
	errs      []error
	failed    *engine.Claim // a member that returned an error, or nil
	expired   bool          // a majority was won, but with no validity left
	took      time.Duration
}

// Round tries all members and returns when the round is decided (see canDecide), it
// expires, or the caller's wait ends. If it fails, it releases the members that it won in
// the background. The call's turns count as votes, and are not released.
func (a *Acquisition) Round() Result {
	var res Result
	switch isFirst := a.lastErr == nil && !a.busy; {
	case len(a.turns) > 0 && !slices.ContainsFunc(a.Members, (*Member).wasStale):
		res = a.runRound(skipSlow)
	case len(a.turns) == 0 && isFirst && !a.hasTimeToProbe() && a.Group.OuterHold(a.ctx) == nil:
		defer a.releaseTurns(nil)
		res = a.breakTie(a.runRound(withdraw))
	default:
		res = a.runRound(awaitSlow)
	}
	if res.Hold != nil {
		a.turns = nil
		return res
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
	for _, v := range votes {
		v.Claim.SetWaitContext(r.ctx)
		r.send(v)
	}
	var giveUp <-chan time.Time
	for !r.decide(false) {
		select {
		case <-r.changed:
			r.withdrawIfSplit()
			if r.mu.Lock(); r.mayGiveUp() && giveUp == nil {
				giveUp = time.After(r.grace())
			}
			r.mu.Unlock()
		case <-giveUp:
			r.decide(true)
		case <-r.ctx.Done():
			r.decide(true)
		case <-a.wait.Done():
			if r.decide(true); r.hold == nil {
				r.markStragglers()
				r.cancel() // the remaining replies are no longer needed
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return Result{
		r.hold, r.refused, r.grants(), r.won[len(a.turns):], r.withdrawn, slices.Clone(r.busy),
		append(slices.Clone(r.errs), r.noReplyErrors()...), r.failed, r.expired, time.Since(r.start),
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
		if overdue = !r.lacksReplies() || time.Since(r.start) < timeout; !expires {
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
	if r.outstanding += n; v.wasUnresponsive {
		return
	}
	if r.awaited += n; !v.wasSlow {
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

// A vote is one member's state in a round.
type vote struct {
	*Member
	wasUnresponsive bool                // the server's state when the round began
	wasSlow         bool                // likewise
	call            *script.Call        // the asynchronous acquire; nil if a goroutine sends it
	owner           holding.OwnerLookup // the owner that call acquires for

	// Guarded by round.mu.
	collected    bool  // collect has handled call
	noReplyErr   error // why call is being retried
	counted      bool
	outcomeKnown bool // it is certain whether the member was acquired
}

// send starts the acquire of one member. Usually nothing has to be waited for first, so
// the call is asynchronous and its reply is handled by the goroutine that receives it. A
// claim that may block gets its own goroutine.
func (r *round) send(v *vote) {
	call := v.Claim.Start()
	if call == nil {
		go func() { // bounded by the round's timeout
			var busy *engine.Claim
			// Do not retry here, so that an error is known before the timeout. The next
			// round retries.
			err := v.Claim.PrepareOnce()
			if err == nil {
				busy, err = engine.TryAcquireAll([]*engine.Claim{v.Claim})
			}
			r.count(v, busy != nil, err)
		}()
		return
	}
	r.mu.Lock()
	v.call, v.owner = call, v.Claim.OwnerLookup()
	r.mu.Unlock()
	call.OnDone(func(*script.Call) { r.collect(v) })
	if r.ctx.Err() != nil { // the timeout may have fired before v.call was set
		r.collect(v)
	}
}

// collect handles the outcome of an asynchronous acquire. It is called on the reply, at
// half of the timeout and at the timeout, and only the first call has an effect. If the
// connection was lost or there is no reply at half time, it retries on another connection
// for the rest of the timeout.
func (r *round) collect(v *vote) {
	r.mu.Lock()
	first := v.call != nil && !v.collected
	if first {
		v.collected = true
	}
	r.mu.Unlock()
	if !first {
		return
	}
	if err := v.Claim.NoReplyError(v.call); err != nil && r.ctx.Err() == nil {
		r.mu.Lock()
		v.noReplyErr = err
		r.mu.Unlock()
		go func() { // bounded by the round's timeout
			busy, err := v.Claim.Resume(v.call)
			r.count(v, busy, err)
		}()
		return
	}
	busy, err := v.Claim.Collect(v.call)
	r.count(v, busy, err)
}

// count records a member's outcome and wakes Round if the round can now be decided.
//
// It also updates the server's state. A server that does not reply within the timeout, or
// refuses the connection, is marked unresponsive until it replies again. The state is
// unchanged if the claim did not turn to the server, because the owner could not be
// reserved in time or the hold being reentered is lost.
func (r *round) count(v *vote, busy bool, err error) {
	reportVote(r.ctx, r.a.Group, v.Claim.Lock, r.start, v.call, err)
	switch {
	case engine.IsReservationError(err), errors.Is(err, locking.ErrLost):
	case err == nil, isReply(err), script.ClassOf(err) == script.Refused:
		v.Claim.Lock.Server().SetUnresponsive(false)
	case !errors.Is(r.ctx.Err(), context.Canceled):
		v.Claim.Lock.Server().SetUnresponsive(true)
	}
	r.mu.Lock()
	v.counted = true
	r.expect(v, -1)
	won := err == nil && !busy
	late := won && r.decided
	switch {
	case late: // joins the hold or is released below
	case won:
		r.won = append(r.won, v.Claim)
	case busy:
		r.busy = append(r.busy, v.Claim)
	default:
		r.errs, r.failed = append(r.errs, err), v.Claim
	}
	last, h, wake := r.outstanding == 0, r.hold, !r.decided && (r.canDecide() || r.mayGiveUp() || r.isSplit())
	if v.outcomeKnown = won || !v.Claim.MayBeLocked(err); !v.outcomeKnown {
		v.unansweredUntil.Store(time.Now().Add(r.a.longestLease).UnixNano())
	}
	if h != nil && !late {
		h.RemovePending(v.owner)
		h.TrackUnanswered(v.Claim.Lock, time.Unix(0, v.unansweredUntil.Load()))
	}
	if !late {
		// Unlock the member before its vote becomes visible, so that the next round can
		// use it.
		v.Unlock()
	}
	r.mu.Unlock()
	if late {
		joinOrRelease(h, v)
		v.Unlock()
	}
	if last {
		r.stop()
	}
	if wake { // waking Round for every reply would dominate the cost
		select {
		case r.changed <- struct{}{}:
		default:
		}
	}
	r.a.Unref()
}

// stop cancels the round's timers and context once no reply is outstanding.
func (r *round) stop() {
	r.stopTimers()
	r.cancel()
}

// joinOrRelease adds a member that was granted after its round was decided to h. It
// releases the member if h is nil or refuses it. The round's mutex must not be held,
// because Join can discover that the hold has ended and call the user's tracer.
func joinOrRelease(h *group.Hold, v *vote) {
	joined := h != nil && h.Join(v.Claim.Lock, v.Claim.Hold())
	if h != nil {
		h.RemovePending(v.owner)
	}
	if !joined {
		v.Claim.ReleaseAsync()
	}
}

// decide decides the round if the votes allow it or force is set, and reports whether the
// round is decided.
func (r *round) decide(force bool) (decided bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.decided && (force || r.canDecide()) {
		r.finish()
	}
	return r.decided
}

// canDecide reports whether there are enough votes to decide the round. r.mu must be held.
func (r *round) canDecide() bool {
	switch {
	case r.outstanding == 0:
		return true
	case len(r.won) >= r.a.Majority:
		// The hold count of a reentry is the one that a majority reaches.
		return r.a.returnEarly || r.awaited == 0 || r.prompt == 0 && r.countsAgree()
	case !r.isLost():
		return r.onSplit == skipSlow && r.isSplit()
	case r.isContended():
		// The remaining votes can still determine the gate, or who breaks a tie.
		return r.prompt == 0
	}
	// They may decide between contention, for which the call waits, and an outage, which
	// uses up its retry policy.
	return r.awaited == 0 && (!r.lacksReplies() || r.a.singleAttempt)
}

// isSplit reports whether the round is contended, and the deciding votes are those of slow or
// unresponsive servers. r.mu must be held.
func (r *round) isSplit() bool {
	return r.prompt == 0 && len(r.won) < r.a.Majority && !r.isLost() && r.isContended()
}

// mayGiveUp reports whether the round is contended, and need not wait long for the outstanding
// votes. Either they cannot make a majority, or they are those of unresponsive servers and the
// call can wait for a busy member instead. r.mu must be held.
func (r *round) mayGiveUp() bool {
	return r.isLost() && r.isContended() || r.isSplit() && r.awaited == 0 && !r.a.singleAttempt
}

// grants returns how many members were free. r.mu must be held.
func (r *round) grants() int { return len(r.won) + len(r.withdrawn) }

// grace returns how much longer the round waits once it may give up. r.mu must be held.
func (r *round) grace() time.Duration {
	roundTrips := time.Duration(1)
	if !r.isLost() {
		roundTrips = 4 // an unresponsive server may have recovered, and need a new connection
	}
	return roundTrips*time.Since(r.start) + backend.MinPollInterval
}

// isLost reports whether the round can no longer win a majority. r.mu must be held.
func (r *round) isLost() bool { return r.grants()+r.outstanding < r.a.Majority }

// isContended is Result.contended for the votes so far. r.mu must be held.
func (r *round) isContended() bool {
	return Result{won: r.grants(), busy: r.busy}.contended(r.a.Majority)
}

// lacksReplies reports whether the round is waiting for a majority that can still reply with
// grants or "busy". r.mu must be held.
func (r *round) lacksReplies() bool {
	missing := r.a.Majority - r.grants() - len(r.busy)
	return !r.decided && 0 < missing && missing <= r.outstanding
}

// countsAgree reports whether the won members have the same hold count. r.mu must be held.
func (r *round) countsAgree() bool {
	return !slices.ContainsFunc(r.won, func(c *engine.Claim) bool { return c.Hold().Count() != r.won[0].Hold().Count() })
}

// markStragglers marks the servers that have not replied, if a majority has. If all waits are
// shorter than a round's timeout, every split vote would otherwise last until they end.
func (r *round) markStragglers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.votes {
		if !v.counted && r.isContended() {
			v.Claim.Lock.Server().SetUnresponsive(true)
		}
	}
}

// finish decides the round. A majority with validity left becomes a hold. r.mu must be held.
func (r *round) finish() {
	r.decided = true
	need, g := r.a.Majority, r.a.Group
	validity := r.a.Lease - time.Since(r.start) - drift(r.a.Lease)
	for _, m := range r.a.turns { // their leases began before the round
		validity = min(validity, time.Until(m.Claim.Hold().TrustedUntil()))
	}
	if len(r.won) >= need && validity > 0 {
		r.hold = group.NewHold(g, r.wonHolds(), need, r.a.longestLease)
		if r.outer != nil && r.outer.IsLive() {
			// Report the outer hold's owner, even if another member comes first now.
			r.hold.SetOwner(r.outer.Owner())
		}
		r.trackUnanswered()
		return
	}
	r.expired = len(r.won) >= need
	for _, err := range r.errs {
		if errors.Is(err, locking.ErrLost) {
			r.refused = err
		}
	}
	refusals := 0
	for _, err := range r.errs {
		if script.ClassOf(err) == script.Refused {
			refusals++
		}
	}
	if refusals > r.a.spare() {
		r.refused = errors.Join(r.errs...)
	}
}

// trackUnanswered records in the new hold which members this round or an earlier one may
// have locked without a reply. Each of them will join the hold, be rolled back or expire.
// Members whose acquire is still in flight are also added as pending. r.mu must be held.
func (r *round) trackUnanswered() {
	for _, m := range r.a.Members {
		if slices.Contains(r.a.turns, m) {
			continue
		}
		i := slices.IndexFunc(r.votes, func(v *vote) bool { return v.Member == m })
		if i >= 0 && r.votes[i].outcomeKnown {
			if m.Claim.Hold() == nil {
				r.hold.TrackUnanswered(m.Claim.Lock, time.Unix(0, m.unansweredUntil.Load()))
			}
			continue
		}
		r.hold.TrackUnanswered(m.Claim.Lock, time.Now().Add(r.a.longestLease))
		if i >= 0 && !r.votes[i].counted && r.votes[i].owner != nil {
			r.hold.AddPending(r.votes[i].owner)
		}
	}
}

// wonHolds returns the holds that were won, by descending hold count and then in member
// order. In a reentry, that puts the outer hold's owners first: a member that the outer
// hold did not have starts with a new owner and a count of 1.
func (r *round) wonHolds() (won []holding.MemberHold) {
	for _, l := range r.a.Group.Locks {
		for _, c := range r.won {
			if c.Lock == l {
				won = append(won, c.Hold())
			}
		}
	}
	slices.SortStableFunc(won, func(a, b holding.MemberHold) int { return b.Count() - a.Count() })
	return won
}

// contended reports whether the round would have won a majority but for other owners.
func (res Result) contended(majority int) bool {
	return len(res.busy) > 0 && len(res.busy)+res.won >= majority
}

// err describes a failed round of n members: how many replied, how many granted the lock,
// and the errors of the others.
func (res Result) err(n int) error {
	replied := n
	for _, err := range res.errs {
		if !isReply(err) {
			replied--
		}
	}
	if res.expired {
		return fmt.Errorf("holdfast: %d of %d servers granted the lock, but too late: %w",
			res.won, n, engine.ErrReplyAfterExpiry)
	}
	if len(res.errs) == 0 {
		return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required",
			replied, n, res.won)
	}
	return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required: %w",
		replied, n, res.won, errors.Join(res.errs...))
}

// isReply reports whether err shows that the server replied, with an error, too late, or
// without the confirmation that the client requires.
func isReply(err error) bool {
	var reply redis.Error
	var recovery *script.RecoveryError
	return errors.As(err, &reply) || errors.Is(err, engine.ErrReplyAfterExpiry) ||
		errors.As(err, &recovery) || script.IsUntrusted(err)
}
