package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// Window is window, for tests.
var Window = trustWindowEnd

// Reserve reserves the free owner of a hold, for tests.
func Reserve(h locking.Hold) (free func()) {
	o := h.(*Hold).owner
	if o.TryReserve() != nil {
		panic("the owner is reserved")
	}
	return o.Unreserve
}

// Kept tells how many owners and undos of a hold's client the watchdog has, for tests.
func Kept(h locking.Hold) int { return h.(*Hold).owner.Watchdog.Len() }

// Renewed tells a hold's owner that a renewal was answered which was sent then, for tests.
func Renewed(h locking.Hold, sent time.Time) {
	o := h.(*Hold).owner
	o.Renewed(script.Reply{Values: []any{int64(StatusOK), script.Milliseconds(o.Lease)}}, sent)
}

// Bound sets the most holds of an owner, for tests.
func Bound(n int) (reset func()) {
	before := maxHolds
	maxHolds = n
	return func() { maxHolds = before }
}

// IsGone tells a hold's owner that a renewal has not found it, for tests.
func IsGone(h locking.Hold) {
	h.(*Hold).owner.Renewed(script.Reply{Values: []any{int64(StatusNotHeld), int64(0)}}, time.Now())
}

// A Keyed lock has its owner in contexts under that key.
type Keyed interface{ Key() any }

// Lapse ends the trust window of a hold's owner, or of those of a group's members, for tests.
func Lapse[L Keyed](h locking.Hold, members ...L) {
	if own, ok := h.(*Hold); ok {
		own.owner.lapse()
	}
	for _, l := range members {
		h.(OwnerLookup).Value(l.Key()).(*Owner).lapse()
	}
}

// Joined tells whether a group's hold has all members: one that answers late may be given back.
func Joined[L Keyed](h locking.Hold, members ...L) bool {
	for _, l := range members {
		o, ok := h.(OwnerLookup).Value(l.Key()).(*Owner)
		if !ok {
			return false
		}
		o.mu.Lock()
		joined := len(o.holds) == 1 && o.holds[0].lifecycle.onEnd != nil
		o.mu.Unlock()
		if !joined {
			return false
		}
	}
	return true
}

func (o *Owner) lapse() {
	o.mu.Lock()
	if o.endCause == nil {
		o.trustedUntil = time.Now()
	}
	o.mu.Unlock()
	o.Lapsed()
}

// HandsOver tells whether a hold would be handed over by an Unlock that comes soon, for tests.
func HandsOver(h locking.Hold) bool {
	own := h.(*Hold)
	own.owner.mu.Lock()
	defer own.owner.mu.Unlock()
	own.owner.handoffUntil = time.Now().Add(time.Minute)
	return own.owner.canHandOff(own, time.Now())
}

// A Copy is a second copy of the acquire of a hold, for tests.
type Copy struct {
	owner *Owner
	copy  backend.Send
}

// An Acquirer is a driver that acquires.
type Acquirer interface {
	Acquire(key, owner string, lease time.Duration, before int) script.Op
}

// SendAgain sends one.
func SendAgain(h locking.Hold) Copy {
	o := h.(*Hold).owner
	return Copy{o, backend.Send{Call: o.Sender.Start(o.Driver.(Acquirer).Acquire(o.Key, o.ID, o.lease, 0))}}
}

// Note has the owner know of it.
func (c Copy) Note() { c.owner.TrackUnanswered(c.copy) }

// Await waits until it is answered.
func (c Copy) Await() { <-c.copy.Call.Done }

// StandStill is what a process finds that stood still until its hold's trust window had passed, for tests: nobody has looked yet.
func StandStill(h locking.Hold) {
	o := h.(*Hold).owner
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trustedUntil = time.Now()
}
