package holding

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// An Unlock waits for at most unlockLimit, and less if ctx has a deadline before that, but not less than unlockLeast.
const (
	unlockLimit = 3 * time.Second
	unlockLeast = 100 * time.Millisecond
)

// Unlock releases the hold, or hands the lock over to the next caller of this client.
func (h *Hold) Unlock(ctx context.Context) (err error) {
	if ctx == nil {
		ctx = context.Background()
	}
	o := h.owner
	if !h.life.BeginUnlock(&o.mu) {
		return nil
	}
	over := false
	defer func() {
		// The ctx or a tracer has panicked, and nobody else would release it. A hold that was handed over or released by then is not among
		// the owner's any more, so that drop sends nothing: it would free the lock of the next one, who has the same id.
		if !over {
			_ = (&release{h: h}).drop(Unlocked)
		}
		h.life.EndUnlock(&o.mu)
	}()
	p := newPatience(ctx)
	if o.Tracer != nil {
		span := o.Tracer.Release(ctx, o.Driver.Kind(), o.Name, o.ID)
		if o.Weight > 0 {
			span.Permits(o.Weight)
		}
		defer func() {
			h.life.EndUnlock(&o.mu) // a tracer may unlock it once more
			span.End(err)
		}()
	}
	err = h.unlock(&p)
	over = true
	if err != nil {
		return &locking.LockError{Op: "unlock", Name: o.Name, Err: backend.PublicError(err)}
	}
	return nil
}

func (h *Hold) unlock(p *unlockDeadline) error {
	r := release{h: h}
	for !h.handOff() {
		free, err := r.begin()
		if err != nil {
			return err
		}
		if !r.inside {
			p.atMost(r.kept)
		}
		if free == nil {
			return r.end(r.send(p))
		}
		if !p.wait(free) {
			// Something else of this owner hangs. If it is a re-entry, it finds the owner
			// ended when it comes back, and is undone too.
			return r.drop(Unlocked)
		}
	}
	return nil
}

// A patience is Unlock's own time limit: a context that is made only when something has
// to be waited for, because mostly nothing has.
type unlockDeadline struct {
	ctx    context.Context
	until  time.Time
	waited bool // some of it is gone
}

// newPatience is that of an Unlock. A ctx that has ended or is cancelled changes nothing: that is how most work is
// given up, and then others wait for the lock.
func newPatience(ctx context.Context) unlockDeadline {
	now := time.Now()
	p := unlockDeadline{ctx: backend.HookContext(ctx), until: now.Add(unlockLimit)}
	if deadline, has := ctx.Deadline(); has && ctx.Err() == nil && now.Before(deadline) {
		p.atMost(later(deadline, now.Add(unlockLeast)))
	}
	return p
}

// atMost shortens it.
func (p *unlockDeadline) atMost(until time.Time) {
	if until.Before(p.until) {
		p.until, p.waited = until, true
	}
}

func (p *unlockDeadline) limited() (context.Context, context.CancelFunc) {
	return context.WithDeadline(p.ctx, p.until)
}

// wait tells whether the channel was closed in time.
func (p *unlockDeadline) wait(free <-chan struct{}) bool {
	p.waited = true
	ctx, cancel := p.limited()
	defer cancel()
	select {
	case <-free:
		return true
	case <-ctx.Done():
		return false
	}
}

// A release is one hold on its way out of its owner: begin, send, end. UnlockAll has several. It is used by one goroutine at a
// time.
type release struct {
	h       *Hold
	vain    bool      // it was acquired in vain, so the lock is not kept for it
	heir    *Owner    // who has the lock then: it is given away, see GiveAway; nil: nobody
	called  bool      // what follows is known
	inside  bool      // the trust window had not passed when it began
	kept    time.Time // until when the lock stays in Redis by itself, if it was called later
	after   int       // holds that the owner has left
	once    bool      // it is sent once, see GiveAway
	keeps   bool      // Redis is to keep the lock for a while, see Owner.last
	wasLost bool      // the hold was lost when its release began: that is what Unlock says, whatever comes of the release

	call  *script.Call // with others, see UnlockAll; nil: it is sent by itself
	share int
}

// begin reserves the owner and takes the hold out of it, in one step. It is to be called again when free is closed, if
// that is not nil: something else of the owner is in flight. The error is of a hold of which nothing is left to release.
func (r *release) begin() (free <-chan struct{}, err error) {
	h, o := r.h, r.h.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	if !r.called {
		if o.ended == nil && !time.Now().Before(o.trusted) { // the watchdog is late
			o.mu.Unlock()
			h.life.EndUnlock(&o.mu) // a tracer is told, and may unlock it once more
			o.Lapsed()
			o.mu.Lock()
		}
		r.called, r.inside, r.kept = true, o.ended == nil, h.kept
	}
	if free := o.reserve(); free != nil {
		return free, nil
	}
	if !r.takeOut() {
		o.unreserve()
		return nil, locking.ErrLost
	}
	if o.leaving == nil {
		o.leaving = h
	}
	return nil, nil
}

// takeOut takes the hold out of those that owe an Unlock. It fails if the hold is not there any more. Under o.mu.
//
// The release comes next: acquires that have been answered by now cannot come after it. Nor does it leave what is kept for a
// lease that is over. If it is the last one, the owner leaves the watchdog when that has come back: mostly before anything is due.
func (r *release) takeOut() bool {
	h, o := r.h, r.h.owner
	i := slices.Index(o.holds, h)
	if i < 0 {
		return false
	}
	r.wasLost = h.life.Err == locking.ErrLost || o.ended == locking.ErrLost
	if h.least != 0 && !r.vain {
		o.keep(epoch.Add(h.least))
	}
	r.keeps = o.keeping != nil
	rest := slices.Delete(o.holds, i, i+1)
	if len(rest) > 0 {
		now := time.Now()
		rest = slices.DeleteFunc(rest, func(other *Hold) bool { return other.life.Err == locking.ErrLost && !now.Before(other.kept) })
	}
	o.holds = rest
	if len(rest) > 0 || o.ended != nil {
		o.distrust()
		o.schedule() // maybe nobody wants a renewal any more
	}
	o.late = slices.DeleteFunc(o.late, backend.Attempt.HasOutcome)
	r.after = len(rest)
	return true
}

func (r *release) op() script.Op {
	o := r.h.owner
	switch {
	case r.heir != nil:
		return o.Driver.(TransferDriver).PassOn(o.Key, o.ID, r.heir.ID, r.heir.lease, true, "")
	case r.keeps && r.after == 0:
		return o.last(o.PublishMode.ReleaseCommand())
	}
	return o.Driver.Release(o.Key, o.ID, r.after, o.PublishMode.ReleaseCommand())
}

// send sends the release until it is answered or p is over; executed twice it
// does no harm. earlier are the copies that were sent before.
func (r *release) send(p *unlockDeadline, earlier ...backend.Attempt) error {
	o := r.h.owner
	p.waited = p.waited || !o.PublishMode.Resolved.Load() // for how to publish
	var pauses backend.LazyBackOff
	ctx, cancel := p.ctx, context.CancelFunc(func() {}) // an exchange has a limit of its own, as long as ours
	if p.waited {
		ctx, cancel = p.limited()
	}
	defer func() { cancel() }()
	for {
		var x backend.Result
		if r.once {
			x = r.transferOnce(ctx)
		} else {
			x = o.Exec(ctx, backend.HookContext(ctx), nil, r.op())
		}
		answer := x.Replies[0]
		if answer.Err == nil {
			return r.read(answer, func() bool {
				return mayHaveReleased(ctx, p.until, time.Since(x.Sent), append(earlier, x.Unconfirmed...))
			})
		}
		if script.ClassOf(answer.Err) == script.Refused {
			if isOtherType(answer.Err) && o.isReplaced(ctx) {
				return locking.ErrLost
			}
			return answer.Err
		}
		if r.once && (len(x.Unconfirmed) > 0 || backend.ClassOf(answer.Err) == script.Unknown) {
			return answer.Err
		}
		earlier = append(earlier, x.Unconfirmed...)
		if !p.waited {
			p.waited = true
			ctx, cancel = p.limited()
		}
		if !o.Sleep(ctx, pauses.Next(o.Retry), nil) {
			return answer.Err
		}
	}
}

// isGone tells whether a release found no such owner.
func isGone(answer script.Reply) bool {
	v, err := answer.Ints(1)
	return err == nil && v[0] == StatusNotHeld
}

// mayHaveReleased tells, where one copy of a release was answered with "gone", whether another one may have been the reason.
// A slow server has several before it answers one: the others take about as long then, and are waited for.
func mayHaveReleased(ctx context.Context, until time.Time, took time.Duration, others []backend.Attempt) bool {
	limit := time.NewTimer(min(2*took, time.Until(until)))
	defer limit.Stop()
	for _, c := range others {
		select {
		case <-c.Call.Done:
		case <-limit.C:
			return true
		case <-ctx.Done():
			return true
		}
		answer := c.Reply()
		if script.ClassOf(answer.Err) == script.Unknown || answer.Err == nil && !isGone(answer) {
			return true
		}
	}
	return false
}

// isReplaced tells whether the lock's own key has another type by now. A release may have meant its queue.
func (o *Owner) isReplaced(ctx context.Context) bool {
	x := o.Exec(ctx, backend.HookContext(ctx), nil, o.Driver.Renew(o.Key, o.ID, time.Millisecond))
	return isOtherType(x.Replies[0].Err)
}

// read is what the answer to the release says. earlier tells whether another copy of it may have been executed before.
//
// "Gone" has two readings. On an inner release it is always a loss: other holds
// of the owner should have kept the field. On the last one the field may be gone
// because an earlier copy of this very release took it, or an undo, so it is a loss only if
// no earlier copy can have run and the answer came within the window, or if Unlock
// was called too late anyway. What was given away is there, whichever copy is answered.
func (r *release) read(answer script.Reply, earlier func() bool) error {
	o := r.h.owner
	v, err := answer.Ints(2)
	switch {
	case err != nil && o.LogIfPublishFailed(answer):
		return nil
	case err != nil:
		return err
	case v[0] == StatusNotHeld && (r.after > 0 || !r.inside || r.heir != nil || !earlier() && !o.zeroed.Load() && o.isTrusted()):
		return locking.ErrLost
	}
	if r.keeps {
		o.heardLast(v)
	}
	return nil
}

// isTrusted tells whether the trust window has not passed yet.
func (o *Owner) isTrusted() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Now().Before(o.trusted)
}

// end ends the hold as its release ended, and frees the owner, in one step. Without an answer that goes on in the background,
// until one lease from now. It returns what Unlock says.
func (r *release) end(err error) error {
	h, o := r.h, r.h.owner
	why := Unlocked
	if errors.Is(err, locking.ErrLost) {
		why = Lost
	}
	undo := err != nil && why != Lost
	o.mu.Lock()
	if o.leaving == h {
		o.leaving = nil
	}
	if r.heir != nil {
		o.giving = false
	}
	ended := h.life.End(EndErrors[why])
	r.wasLost = r.wasLost || why != Lost && h.life.Err == locking.ErrLost // or while the release was on its way
	var others []*Hold
	if r.after == 0 || why == Lost {
		others = o.end(why, time.Now())
	}
	late := len(o.late) > 0 && len(o.holds) == 0
	o.undone = o.undone || undo // before somebody else has the owner, who might hand it over
	o.unreserve()
	o.mu.Unlock()

	h.life.EndUnlock(&o.mu) // as above
	if ended {
		h.life.NotifyEnded(&o.mu, h)
	}
	if len(others) > 0 {
		o.tell(others)
	}
	switch {
	case undo && r.heir != nil:
		o.undoGift(r.heir)
	case undo && r.after == 0 && r.call != nil && !backend.IsDone(r.call):
		o.undoUnless(r.call, r.share) // mostly it is answered in a moment
	case undo:
		o.StartRollback()
	case late:
		o.undoLate()
	}
	if r.wasLost {
		return locking.ErrLost
	}
	return err
}

// drop releases the hold in the background, whatever else of the owner is in flight.
func (r *release) drop(why EndReason) error {
	h, o := r.h, r.h.owner
	o.mu.Lock()
	o.undone = true // the hold that may be left must not be handed over: this release comes out of turn
	if !r.takeOut() {
		o.mu.Unlock()
		return locking.ErrLost
	}
	ended := h.life.End(locking.ErrUnlocked)
	var others []*Hold
	if r.after == 0 {
		others = o.end(why, time.Now())
	}
	o.mu.Unlock()
	h.life.EndUnlock(&o.mu)
	if ended {
		h.life.NotifyEnded(&o.mu, h)
	}
	o.tell(others)
	if r.after > 0 {
		o.StartRollback()
	} else {
		o.undoUnless(o.Sender.Start(r.op()), 0)
	}
	if r.wasLost {
		return locking.ErrLost
	}
	return backend.ErrNoReply
}
