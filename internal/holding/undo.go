package holding

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// An undo takes back, in the background, what an owner may still have in Redis
// without a hold to show for it: an acquisition of unknown outcome, a hold that
// lapsed, a release that was not answered. It sends releases down to the holds that
// the owner still has, until one is confirmed, or one lease after the last command
// of the owner: then nothing of it can be left.
//
// It is a customer of the watchdog, which sends it as it sends renewals: many in
// one call, and no goroutine each.
type rollback struct {
	owner *Owner
	entry watchdog.Entry
	until time.Time

	longest time.Duration // between two copies
	held    bool          // the owner has had the lock: once its field is gone, nothing of it can come back
	anew    bool          // an acquire may take the lock or a place after a release was confirmed, see Owner.late
	heir    *Owner        // whose undo follows, see undoGift; nil: nobody's

	mu    sync.Mutex
	pause time.Duration
	open  int       // acquires whose outcome is not known
	since time.Time // replies to releases that were sent before do not count: an acquire may have taken the lock again since
	over  bool

	out     int           // acquires whose calls have not come back, with an answer or without
	back    time.Time     // when the last one did
	settled bool          // Close need not wait for it
	done    chan struct{} // closed when settled is set
}

const (
	firstPause   = 20 * time.Millisecond
	answerPause  = 100 * time.Millisecond // for the answer to a release that is in flight
	longestPause = 5 * time.Second        // also for a lease of hours
)

// MayArrive notes copies of an acquire that may still be executed once another one was answered. They are
// undone when the owner has ended, however it does. An owner that has such copies is not handed over: note
// them before anybody else has its hold.
func (o *Owner) TrackUnconfirmed(copies ...backend.Attempt) {
	o.mu.Lock()
	o.late = append(o.late, copies...)
	ended := o.ended != nil
	o.mu.Unlock()
	if ended {
		o.undoLate()
	}
}

// takeLate returns the copies that may still be executed to who undoes them: none, while there are holds.
func (o *Owner) takeLate() (late []backend.Attempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.holds) == 0 {
		late, o.late = o.late, nil
	}
	return late
}

// Undo starts an undo. copies are the acquires whose outcomes are unknown: the release goes
// out at once, on whichever lane is free, and so may overtake them; when one has come
// back it is sent again.
func (o *Owner) StartRollback(copies ...backend.Attempt) {
	late := o.takeLate()
	if len(late) > 0 || len(copies) > 1 && o.Count() == 0 { // of several each may come after the one before was undone
		o.undoAnew(append(late, copies...), nil)
		return
	}
	now := time.Now()
	u := o.newUndo()
	u.open = len(copies)
	if len(copies) == 0 {
		u.since = now // what was executed, was executed before
	}
	u.start(now, copies)
}

// undoLate undoes the copies that may still arrive of an owner that has ended, if there are any.
func (o *Owner) undoLate() {
	if late := o.takeLate(); len(late) > 0 {
		o.undoAnew(late, nil)
	}
}

// undoAnew is the undo of an owner that has ended, and of whose acquires some may still take the lock or a place.
func (o *Owner) undoAnew(late []backend.Attempt, heir *Owner) {
	u := o.newUndo()
	u.heir = heir
	u.held, u.anew, u.open, u.since = false, true, len(late), time.Now()
	u.start(u.since, late)
}

// undoUnless is the undo of an owner whose release is in flight: another one is sent only
// if that one is not answered soon, or not well; or if something may still arrive.
func (o *Owner) undoUnless(release *script.Call, share int) {
	if late := o.takeLate(); len(late) > 0 {
		o.undoAnew(late, nil)
		return
	}
	u := o.newUndo()
	u.pause = answerPause
	u.start(time.Now().Add(u.pause), nil)
	release.OnDone(func(*script.Call) { u.Renewed(release.Replies[share], release.Sent) })
}

// newUndo makes one that lasts for a lease from now, and counts it in.
func (o *Owner) newUndo() *rollback {
	o.Background.Add()
	o.mu.Lock()
	defer o.mu.Unlock()
	lease, held := max(o.lease, o.WaiterLease), !o.renewed.IsZero()
	o.undone = true
	o.lastUndo = &rollback{
		owner: o, held: held, until: time.Now().Add(lease), done: make(chan struct{}),
		pause: firstPause, longest: min(max(time.Second, lease/60), longestPause),
	}
	return o.lastUndo
}

// AwaitUndo waits until the owner's most recent undo, if any, is settled or the deadline
// has passed. The undo continues in the background either way.
func (o *Owner) AwaitRollback(deadline time.Time) {
	o.mu.Lock()
	u := o.lastUndo
	o.mu.Unlock()
	if u == nil {
		return
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-u.done:
	case <-timer.C:
	}
}

// start has the first release sent at that time, and further ones when copies come back.
func (u *rollback) start(at time.Time, copies []backend.Attempt) {
	u.out = len(copies)
	for _, c := range copies {
		c.Call.OnDone(func(*script.Call) { u.returned(c.Reply()) })
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.send(at)
}

// send has the watchdog send a release at that time, and further copies after
// growing pauses while there is no answer. Under u.mu.
func (u *rollback) send(at time.Time) {
	if !u.over {
		u.owner.Watchdog.Put(&u.entry, u, watchdog.Schedule{RenewAt: at, Retry: u.pause, Deadline: u.until})
	}
}

// Renewal is the watchdog's question: what to send now.
func (u *rollback) Renewal() script.Op {
	o, after := u.owner, u.owner.inRedis()
	publish := o.PublishMode.Command() // an acquire has asked for it before
	if after == 0 {
		o.zeroed.Store(true)
		return o.last(publish)
	}
	return o.Driver.Release(o.Key, o.ID, after, publish)
}

// Renewed takes the answer to one release. "Gone" is not the end of it while the first
// acquire may still arrive; nor is a count that is low enough while the owner has
// holds left and a re-entry may still arrive.
func (u *rollback) Renewed(answer script.Reply, sent time.Time) {
	v, err := answer.Ints(2)
	if err == nil {
		u.owner.heardLast(v)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	zero := u.owner.Count() == 0
	known := u.open == 0 && !sent.Before(u.since) // it was sent after all that could be executed
	if class := script.ClassOf(err); u.out == 0 && !sent.Before(u.back) && (class == script.OK || class == script.Refused) {
		u.settle()
	}
	switch {
	case err != nil:
	case u.anew && v[0] == StatusOK && v[1] == PassedOn: // a place in a queue may be left, and only a release removes that: it is next
	case v[0] != StatusNotHeld && (zero && !u.anew || known), v[0] == StatusNotHeld && zero && (u.held || known && !u.since.IsZero()):
		u.end()
		return
	}
	u.pause = min(2*u.pause, u.longest)
	u.send(time.Now().Add(u.pause))
}

// returned is told what became of an acquire at last. Without an answer it may still
// be executed, though mostly it has been by now.
func (u *rollback) returned(answer script.Reply) {
	v, err := answer.Ints(1)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.out--
	u.back = time.Now()
	if script.ClassOf(err) == script.Unknown {
		u.send(u.back)
		return
	}
	u.open--
	switch {
	case u.anew, err == nil && v[0] == StatusOK:
		u.since = time.Now()
		u.send(u.since)
	case u.open == 0 && u.since.IsZero():
		u.end() // none was executed
	}
}

// Lapsed is called one lease after the last command: nothing can be left.
func (u *rollback) Lapsed() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.end()
}

// end is called under u.mu.
func (u *rollback) end() {
	if u.over {
		return
	}
	u.over = true
	u.owner.Watchdog.Remove(&u.entry)
	if u.heir != nil {
		u.heir.StartRollback()
	}
	u.settle()
}

// settle has Close not wait for it any more: Redis has answered a release that was sent when nothing of the owner was in
// flight, as far as we know. What may come all the same is looked after for as long as the client lives. Under u.mu.
func (u *rollback) settle() {
	if !u.settled && (u.over || u.heir == nil) {
		u.settled = true
		close(u.done)
		u.owner.Background.Remove()
	}
}
