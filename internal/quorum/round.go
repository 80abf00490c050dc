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

// A round asks every member once, at the same time, each with a short limit. What a member
// answers when the round is decided already joins the hold, or is given back.
type round struct {
	a     *Acquisition
	start time.Time
	outer *group.Hold // that this one re-enters, or nil

	bounded context.Context // ends with the limit, also for those who are asked while the hold has begun
	cancel  func()
	unbound func() // ends what waits for the limit, and for half of it

	asked []*vote // of those that were not still in the round before

	mu      sync.Mutex
	won     []*engine.Claim
	vain    []*engine.Claim // those of them that are to be given back
	busy    []*engine.Claim
	errs    []error
	refused error
	stale   bool // a majority, but with no validity left
	left    int  // members that have not answered
	awaited int  // of those, the ones that answered the last time
	over    bool // decided
	hold    *group.Hold
	changed chan struct{} // capacity 1
}

// A Result is what a round had come to when it was decided.
type Result struct {
	Hold    *group.Hold
	Refused error // by so many that a majority is not possible

	won   int
	busy  []*engine.Claim
	errs  []error
	stale bool // a majority said yes, with no validity left
	took  time.Duration
}

// Round asks all members, and returns once it is decided: there is a majority, or others have so many that there is none to
// win, or all have answered, or the limit is over. It does not wait for those that were silent the
// last time if the others make it clear.
func (a *Acquisition) Round() Result {
	t := &round{a: a, start: time.Now(), outer: a.Group.OuterHold(a.ctx), changed: make(chan struct{}, 1)}
	t.bounded, t.cancel = context.WithTimeout(context.WithoutCancel(a.ctx), limit(a.Lease))
	a.Span.Attempt()
	free := make([]*vote, 0, len(a.Members))
	for _, m := range a.Members {
		if !m.TryLock() {
			t.errs = append(t.errs, m.Claim.Lock.MemberError(backend.ErrNoReply))
			continue // it is still in the round before
		}
		silent := m.Claim.Lock.Server().IsUnresponsive()
		free = append(free, &vote{Member: m, wasSilent: silent})
		t.left++
		if !silent {
			t.awaited++
		}
	}
	t.asked = free
	all := func() {
		for _, f := range free {
			t.heard(f)
		}
	}
	off, half := context.AfterFunc(t.bounded, all), time.AfterFunc(limit(a.Lease)/2, all)
	t.unbound = func() { off(); half.Stop() }
	if len(free) == 0 {
		t.end()
	}
	a.users.Add(int32(len(free)))
	for _, f := range free {
		f.Claim.SetWaitContext(t.bounded)
		t.ask(f)
	}
	for !t.decide(false) {
		select {
		case <-t.changed:
		case <-t.bounded.Done():
			t.decide(true)
		case <-a.wait.Done():
			if t.decide(true); t.hold == nil {
				t.cancel() // nobody wants the answers any more
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return Result{t.hold, t.refused, len(t.won), slices.Clone(t.busy), append(slices.Clone(t.errs), t.silent()...), t.stale, time.Since(t.start)}
}

// silent is an error for each member that has not answered, if there is no hold. Under t.mu.
func (t *round) silent() (errs []error) {
	if t.hold != nil || t.left == 0 {
		return nil
	}
	for _, f := range t.asked {
		switch {
		case f.counted:
		case f.lost != nil:
			errs = append(errs, f.lost)
		default:
			errs = append(errs, f.Claim.Lock.MemberError(backend.ErrNoReply))
		}
	}
	return errs
}

// A vote is one member's part in a round.
type vote struct {
	*Member
	wasSilent bool                // the last time
	call      *script.Call        // that was started; nil: it is asked by a goroutine of its own
	owner     holding.OwnerLookup // that it was started for

	// Guarded by round.mu.
	heard   bool  // its call was dealt with
	lost    error // why it is asked further
	counted bool
	known   bool // it is known whether the member was acquired
}

// ask asks one member. Mostly nothing has to be waited for before, and the answer is heard
// where it arrives.
func (t *round) ask(f *vote) {
	call := f.Claim.Start()
	if call == nil {
		go func() { // ends with the limit
			var busy *engine.Claim
			err := f.Claim.PrepareOnce() // the next round asks again; what this one says is known before the limit
			if err == nil {
				busy, err = engine.TryAcquireAll([]*engine.Claim{f.Claim})
			}
			t.count(f, busy != nil, err)
		}()
		return
	}
	t.mu.Lock()
	f.call, f.owner = call, f.Claim.OwnerLookup()
	t.mu.Unlock()
	call.OnDone(func(*script.Call) { t.heard(f) })
	if t.bounded.Err() != nil { // the limit may have found nothing yet
		t.heard(f)
	}
}

// heard takes what a started call has come to, once: its answer, or at the limit that there is none. If the connection was
// lost, or is silent for half of the time, another one is tried for the rest of it.
func (t *round) heard(f *vote) {
	t.mu.Lock()
	first := f.call != nil && !f.heard
	if first {
		f.heard = true
	}
	t.mu.Unlock()
	if !first {
		return
	}
	if err := f.Claim.NoReplyError(f.call); err != nil && t.bounded.Err() == nil {
		t.mu.Lock()
		f.lost = err
		t.mu.Unlock()
		go func() { // ends with the limit
			busy, err := f.Claim.Resume(f.call)
			t.count(f, busy, err)
		}()
		return
	}
	busy, err := f.Claim.Collect(f.call)
	t.count(f, busy, err)
}

// count counts what a member has said. A server that does not answer is silent from then on, until it answers again: for
// the whole limit, or because nobody listens at its address. What was not asked changes nothing: an
// owner was not free in time, or the hold that is re-entered is lost.
func (t *round) count(f *vote, busy bool, err error) {
	switch {
	case !engine.WasSent(err), errors.Is(err, locking.ErrLost):
	case err == nil, spoke(err), backend.ClassOf(err) == script.Refused:
		f.Claim.Lock.Server().SetUnresponsive(false)
	case !errors.Is(t.bounded.Err(), context.Canceled):
		f.Claim.Lock.Server().SetUnresponsive(true)
	}
	t.mu.Lock()
	f.counted = true
	t.left--
	if !f.wasSilent {
		t.awaited--
	}
	won := err == nil && !busy
	late := won && t.over
	switch {
	case late: // into the hold, or back
	case won:
		t.won = append(t.won, f.Claim)
	case busy:
		t.busy = append(t.busy, f.Claim)
	default:
		t.errs = append(t.errs, err)
	}
	last, h, ripe := t.left == 0, t.hold, t.ripe()
	if f.known = won || !f.Claim.MayBeLocked(err); !f.known {
		f.maybe.Store(time.Now().Add(t.a.longest).UnixNano())
	}
	if h != nil && !late {
		h.RemovePending(f.owner)
		h.TrackUnconfirmed(f.Claim.Lock, time.Unix(0, f.maybe.Load()))
	}
	if !late {
		f.Unlock() // before anybody sees that it has answered: then the next round may ask it
	}
	t.mu.Unlock()
	if late {
		join(h, f)
		f.Unlock()
	}
	if last {
		t.end()
	}
	if ripe { // a wake-up for each member would cost more than all else
		select {
		case t.changed <- struct{}{}:
		default:
		}
	}
	t.a.Leave()
}

// end stops the limit, as all have answered.
func (t *round) end() {
	t.unbound()
	t.cancel()
}

// join takes what was won when its round was over into the hold, if there is one. Under no mutex of the
// round's: a hold that turns out to have ended tells the caller's tracer.
func join(h *group.Hold, f *vote) {
	joined := h != nil && h.Join(f.Claim.Lock, f.Claim.Hold())
	if h != nil {
		h.RemovePending(f.owner)
	}
	if !joined {
		f.Claim.ReleaseAsync()
	}
}

// decide decides the round if it can be, or must, and tells whether it is over. What was won in vain is given back.
func (t *round) decide(must bool) (over bool) {
	t.mu.Lock()
	if !t.over && (must || t.ripe()) {
		t.finish()
	}
	over = t.over
	vain := t.vain
	t.vain = nil
	t.mu.Unlock()
	for _, c := range vain { // under no mutex: how to publish may have to be asked
		c.ReleaseAsync() // its owner is used up
	}
	return over
}

// ripe tells whether there is enough to decide. Under t.mu.
func (t *round) ripe() bool {
	need := t.a.Majority
	clear := len(t.won) >= need || len(t.won)+t.left < need // whether there is a majority
	return t.left == 0 || t.a.Early && len(t.won) >= need || clear && t.awaited == 0 || len(t.busy) > len(t.a.Members)-need
}

// finish decides: a majority, with enough validity left, is a hold. Otherwise everything is
// to be given back. Under t.mu.
func (t *round) finish() {
	t.over = true
	need, g := t.a.Majority, t.a.Group
	valid := t.a.Lease - time.Since(t.start) - drift(t.a.Lease)
	if len(t.won) >= need && valid > 0 {
		t.hold = group.NewHold(g, t.inOrder(), need, t.a.longest)
		if t.outer != nil && t.outer.IsLive() {
			t.hold.SetOwner(t.outer.Owner()) // whichever member answered first then
		}
		t.mayBeLocked()
		return
	}
	t.stale = len(t.won) >= need
	for _, err := range t.errs {
		if errors.Is(err, locking.ErrLost) {
			t.refused = err
		}
	}
	refusals := 0
	for _, err := range t.errs {
		if backend.ClassOf(err) == script.Refused {
			refusals++
		}
	}
	if refusals > len(t.a.Members)-need {
		t.refused = errors.Join(t.errs...)
	}
	t.vain = t.won
}

// mayBeLocked has the hold know which members may have been acquired by this round or one before, though they did
// not say so. What comes of them joins it, is taken back, or runs out.
func (t *round) mayBeLocked() {
	for _, m := range t.a.Members {
		i := slices.IndexFunc(t.asked, func(f *vote) bool { return f.Member == m })
		if i >= 0 && t.asked[i].known {
			if m.Claim.Hold() == nil {
				t.hold.TrackUnconfirmed(m.Claim.Lock, time.Unix(0, m.maybe.Load()))
			}
			continue
		}
		t.hold.TrackUnconfirmed(m.Claim.Lock, time.Now().Add(t.a.longest))
		if i >= 0 && !t.asked[i].counted && t.asked[i].owner != nil {
			t.hold.AddPending(t.asked[i].owner)
		}
	}
}

// inOrder are the holds that were won in the order of the members, but first those of
// owners that had the lock before: a member that a re-entered hold did not have begins anew.
func (t *round) inOrder() (won []holding.MemberHold) {
	for _, l := range t.a.Group.Locks {
		for _, c := range t.won {
			if c.Lock == l {
				won = append(won, c.Hold())
			}
		}
	}
	slices.SortStableFunc(won, func(a, b holding.MemberHold) int { return b.Count() - a.Count() })
	return won
}

// err tells what went wrong where nobody else has the lock: how many answered, and what the others
// said or did not say.
func (o Result) err(n int) error {
	answered := n
	for _, err := range o.errs {
		if !spoke(err) {
			answered--
		}
	}
	if o.stale {
		return fmt.Errorf("holdfast: %d of %d servers granted the lock, but too late: %w", o.won, n, engine.ErrReplyAfterExpiry)
	}
	if len(o.errs) == 0 {
		return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required", answered, n, o.won)
	}
	return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required: %w", answered, n, o.won, errors.Join(o.errs...))
}

// spoke tells whether an error is what Redis said, or what it said came too late; otherwise it
// was silent.
func spoke(err error) bool {
	var reply redis.Error
	return errors.As(err, &reply) || errors.Is(err, engine.ErrReplyAfterExpiry)
}
