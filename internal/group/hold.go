package group

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// A Hold is the holds of a group's members as one. It lives as long as enough of them
// do: all of a multi lock's, a majority of a quorum lock's.
type Hold struct {
	group *Group
	need  int

	mu       sync.Mutex
	members  []holding.MemberHold       // those that live; a quorum lock's come and go. What is in it stays: it may be read without the mutex
	latest   []holding.MemberHold       // of each member the latest one there was; the same
	coming   []holding.OwnerLookup      // owners of those that are on their way
	ending   []holding.MemberHold       // those that have ended, but may still be in Redis: Unlock releases them
	maybe    map[*engine.Lock]time.Time // a quorum lock's that are no members, but may be locked in Redis until then at most
	lease    time.Duration              // the longest that a member may have
	extended time.Time                  // until when Extend has made them last
	owner    string                     // of the first one there was
	count    int
	life     holding.Lifecycle
	leaving  bool  // Unlock is under way: it says how it ends
	lost     error // the last loss of a member that did not end the hold
	lastLoss time.Time
	isPart   bool   // of a multi lock's hold, which has the spans
	keeper   func() // ends what gets missing members; nil: nobody does
}

var _ holding.MemberHold = (*Hold)(nil) // a quorum lock's hold can itself be one of a multi lock's

// NewHold makes a hold of members that were just acquired, whose slice is its own then; a quorum lock's with the longest lease of them.
func NewHold(g *Group, members []holding.MemberHold, need int, lease time.Duration) *Hold {
	h := &Hold{group: g, need: need, lease: lease, owner: members[0].Owner()}
	counts := make([]int, len(members))
	for i, m := range members {
		counts[i] = m.Count()
	}
	h.count = Reached(counts, need)
	h.members = slices.Clip(members)
	h.latest = h.members
	for _, m := range members {
		m.OnEnd(h.memberEnded)
	}
	return h
}

// Name lists the members.
func (h *Hold) Name() string { return h.group.Title }

// Owner is the id of the first member's owner.
func (h *Hold) Owner() string { return h.owner }

// Count is the hold count that enough members reached.
func (h *Hold) Count() int { return h.count }

// SetOwner names the hold after one that it re-enters.
func (h *Hold) SetOwner(owner string) { h.owner = owner }

// Reached is the n-th largest, or 0.
func Reached[T int | time.Duration](values []T, n int) T {
	if len(values) < n {
		return 0
	}
	slices.Sort(values)
	return values[len(values)-n]
}

// memberEnded takes a member out that has ended by itself. If there are not enough left
// the hold ends, and the others are released; not if a client was closed, the work may go on then, nor if it was the time
// of the member that is over: the others are kept for as long as it is.
func (h *Hold) memberEnded(m holding.MemberHold, cause error) {
	remains := m.NeedsRelease()
	h.mu.Lock()
	for i, member := range h.members {
		if member == m {
			if i == 0 { // mostly, as they are released in this order: nothing is to be copied
				h.members = h.members[1:]
			} else {
				h.members = append(h.members[:i:i], h.members[i+1:]...)
			}
			if remains {
				h.ending = append(h.ending, m)
			} else if j := slices.IndexFunc(h.group.Locks, func(l *engine.Lock) bool { return l.Owns(m) }); j >= 0 && errors.Is(cause, locking.ErrLost) {
				h.mayBeLocked(h.group.Locks[j], time.Now().Add(h.lease)) // gone, or not heard of any more
			}
			break
		}
	}
	over, lost := !h.leaving && len(h.members) < h.need && h.life.Err == nil, errors.Is(cause, locking.ErrLost)
	if over || lost {
		cause = m.MemberError(cause)
	}
	if over {
		h.life.End(cause)
	} else if lost {
		h.lost, h.lastLoss = cause, time.Now()
	}
	rest := h.members
	h.mu.Unlock()
	if !over {
		return
	}
	_ = h.life.Cause(&h.mu) // its contexts end before anything is released
	why := holding.Lost
	switch {
	case errors.Is(cause, locking.ErrClosed):
		why = holding.Closed // the work may go on: its locks stay as long as those of the closed client
	case remains:
		why = holding.Expired
	}
	for _, other := range rest {
		other.End(why)
	}
	h.tell()
}

// tell tells everybody of the end, the keeper first.
func (h *Hold) tell() {
	h.mu.Lock()
	end := h.keeper
	h.mu.Unlock()
	if end != nil {
		end()
	}
	h.life.NotifyEnded(&h.mu, h)
}

// LastLoss is when the hold lost a member the last time.
func (h *Hold) LastLoss() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lastLoss
}

// look has each member look at the clock, which may end the hold.
func (h *Hold) look() {
	for _, m := range h.Living() {
		_ = m.Err()
	}
}

// Living are the members that have not ended.
func (h *Hold) Living() []holding.MemberHold {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.members
}

// Err is nil while enough members are held.
func (h *Hold) Err() error {
	h.look()
	return h.life.Cause(&h.mu)
}

// IsLive tells whether nobody has seen the hold end.
func (h *Hold) IsLive() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.life.Err == nil
}

// TrustedUntil is when the hold ends unless enough members are renewed before. Of one that has ended it is when it would have.
func (h *Hold) TrustedUntil() time.Time {
	h.mu.Lock()
	members := h.members
	if len(members) < h.need {
		members = h.latest
	}
	h.mu.Unlock()
	until, now := make([]time.Duration, len(members)), time.Now()
	for i, m := range members {
		until[i] = m.TrustedUntil().Sub(now)
	}
	return now.Add(Reached(until, h.need))
}

// Done is closed once the hold has ended.
func (h *Hold) Done() <-chan struct{} {
	h.look()
	return h.life.Done(&h.mu)
}

// Context returns a context that ends with the hold and carries an owner for each member.
func (h *Hold) Context(parent context.Context) context.Context {
	if parent == nil {
		parent = context.Background()
	}
	h.look()
	return h.life.Context(&h.mu, parent, h.AttachOwner(parent))
}

// Extend lengthens the lease of the members; it fails unless enough are.
func (h *Hold) Extend(ctx context.Context, lease time.Duration) error {
	if err := h.ExtendAll(ctx, lease); err != nil {
		return &locking.LockError{Op: "extend", Name: h.Name(), Err: err}
	}
	return nil
}

// ExtendAll is Extend without its name in the error.
func (h *Hold) ExtendAll(ctx context.Context, lease time.Duration) error {
	if ctx == nil {
		return backend.ErrNilContext
	}
	if err := locking.CheckDuration("lease", lease); err != nil {
		return err
	}
	if err := h.Err(); err != nil {
		return err
	}
	h.mu.Lock()
	h.lease = max(h.lease, lease)
	if until := time.Now().Add(lease); until.After(h.extended) {
		h.extended = until
	}
	members := h.members // those that join after this see until when
	h.mu.Unlock()
	errs := make(chan error, len(members))
	for _, m := range members {
		go func() { // ends with ctx or with the member
			errs <- m.MemberError(m.Extend(ctx, lease))
		}()
	}
	extended, refused := 0, []error(nil)
	for range members {
		if err := <-errs; err != nil {
			refused = append(refused, err)
			if h.need == len(members) && backend.ClassOf(err) == script.Refused {
				break // whatever the others say
			}
		} else if extended++; extended >= h.need && h.need < len(members) {
			return h.Err()
		}
	}
	if err := h.Err(); err != nil {
		return err
	}
	if extended < h.need {
		return backend.JoinMemberErrors(refused, len(members)-h.need)
	}
	return nil
}

// Unlock releases the members, those that go together in one call, and tries each of them. After a
// loss those that are kept for their lease, or whose client was closed, are all that is left to release.
func (h *Hold) Unlock(ctx context.Context) error {
	if ctx == nil {
		ctx = context.Background()
	}
	lost := h.Err() // looks, and releases the others if one is lost
	if !h.life.BeginUnlock(&h.mu) {
		return nil
	}
	over := false
	defer func() {
		if !over { // the ctx or a tracer has panicked, and nobody else would release them
			h.End(holding.Unlocked)
		}
		h.life.EndUnlock(&h.mu)
	}()
	tracer := h.group.Tracer
	h.mu.Lock()
	h.leaving = true
	if lost == nil {
		lost = h.life.Err // a moment ago
	}
	if h.isPart {
		tracer = nil
	}
	h.mu.Unlock()
	span := tracer.Release(ctx, h.group.Kind, h.Name(), h.owner)
	err := h.unlock(ctx, lost)
	over = true
	if err != nil {
		err = &locking.LockError{Op: "unlock", Name: h.Name(), Err: err}
	}
	h.life.EndUnlock(&h.mu)
	span.End(err)
	return err
}

func (h *Hold) unlock(ctx context.Context, lost error) error {
	h.mu.Lock()
	members, ending := h.members, h.ending
	h.mu.Unlock()
	maybe := h.MaybeLocked()
	if errors.Is(lost, locking.ErrLost) {
		unlockAll(ctx, ending, len(ending), len(ending)) // the others were released when the hold ended
		return lost
	}
	members = append(slices.Clip(members), ending...)
	free := len(h.group.Parts) - len(members) - maybe // the hold has nothing of these
	errs := unlockAll(ctx, members, h.need-free, h.need)
	released, losses := 0, 0
	for _, err := range errs {
		switch {
		case err == nil:
			released++
		case errors.Is(err, locking.ErrLost):
			losses++
		}
	}
	lost = nil
	if len(members) < h.need {
		h.mu.Lock()
		lost = h.lost // which Unlock had not seen when it began
		h.mu.Unlock()
	}
	var err error
	if over := len(members)-losses < h.need; over || free+released < h.need {
		err = errors.Join(unlockErrors(errs, over), lost)
	}
	h.mu.Lock()
	cause := locking.ErrUnlocked
	if errors.Is(err, locking.ErrLost) {
		cause = locking.ErrLost
	}
	ended := h.life.End(cause)
	h.mu.Unlock()
	h.life.EndUnlock(&h.mu) // a tracer may unlock it once more
	if ended {
		h.tell()
	}
	return err
}

// unlockErrors joins what became of the members. A loss that left enough of them does not make it a
// loss of the hold: then only its words are told.
func unlockErrors(errs []error, lost bool) error {
	told := make([]error, len(errs))
	for i, err := range errs {
		if told[i] = err; !lost && errors.Is(err, locking.ErrLost) {
			told[i] = errors.New(err.Error())
		}
	}
	return backend.JoinMemberErrors(told, 0)
}
