package engine

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A request asks Redis for a lock, once a try.
type request interface {
	// op is what to send, and for whom.
	op() (*holding.Owner, script.Op)
	// reply takes what came of it. Another owner has the lock until that time, unless a message comes; zero: it is acquired.
	reply(answer script.Reply, x backend.Result) (busyUntil time.Time, err error)
	// discard: the lock was acquired, but it is no hold.
	discard()
}

// try sends one acquire. Neither a hold nor an error: another owner has the lock. What may
// have reached Redis without becoming a hold is the request's to undo.
func (a *acquisition) try(r request) (*holding.Hold, error) {
	a.span.Attempt()
	o, op := r.op()
	x := a.Exec(a.until, a.seen, a.Closed, op)
	busyUntil, err := r.reply(x.Replies[0], x)
	switch {
	case err != nil:
		return nil, a.ExplainClientMismatch(err)
	case !busyUntil.IsZero():
		return nil, a.doubt()
	}
	return a.admit(r, o, x.Sent)
}

// doubt asks whether what has no TTL is a lock at all: locks have one, and data of others that are kept under the same name mostly have not. Who waits for them would do
// so for ever.
func (a *acquisition) doubt() error {
	if !a.odd {
		return nil
	}
	a.odd = false
	x := a.Exec(a.until, a.seen, a.Closed, a.lock.locker.Other(a.lock.resource.Key))
	if err := x.Replies[0].Err; redis.HasErrorPrefix(err, "WRONGTYPE") {
		return err
	}
	return nil // it is one, or nobody knows
}

// admit makes a hold of the owner's acquire that was answered.
func (a *acquisition) admit(r request, o *holding.Owner, sent time.Time) (*holding.Hold, error) {
	if a.Running.Err() != nil {
		r.discard()
		return nil, locking.ErrClosed
	}
	if !a.PublishMode.Resolved.Load() {
		a.PublishMode.ResolveAsync()
	}
	h := o.NewHold(&a.lock.resource, a.ask)
	if !o.AddHold(h, sent, a.lease) {
		r.discard()
		return nil, ErrReplyAfterExpiry
	}
	return h, nil
}

// until is when to ask again after an answer {0, ms}.
func until(ms int64) time.Time {
	if ms < 0 {
		return time.Now().Add(backend.FallbackPollInterval)
	}
	return time.Now().Add(time.Duration(ms) * time.Millisecond)
}

// The second number of an answer that says that others have the lock.
const (
	noTTL = -1
	unset = -2 // of a semaphore: nobody has given it permits
)

// A first request is of an owner that does not have the lock, and takes no place in a queue. After an answer of unknown outcome
// it asks for a new owner.
type initialAcquire struct {
	a *acquisition
	o *holding.Owner // nil until it is needed: most callers of a crowd have none
}

func (f *initialAcquire) op() (*holding.Owner, script.Op) {
	l := f.a.lock
	if f.o == nil {
		f.o = l.resource.NewOwner(f.a.lease)
	}
	if q, ok := l.driver.(FairQueueDriver); ok {
		return f.o, q.AcquireOrEnqueue(l.resource.Key, f.o.ID, f.a.lease, QueueEntry{}, f.a.PublishMode.Command())
	}
	if l.sided != nil {
		return f.o, l.sided.AcquireInitial(l.resource.Key, f.o.ID, f.a.lease, f.a.call())
	}
	return f.o, l.driver.Acquire(l.resource.Key, f.o.ID, f.a.lease, 0)
}

// reply keeps the owner only while no copy for it may still arrive; or once it has the lock: then that is undone when it has ended.
func (f *initialAcquire) reply(answer script.Reply, x backend.Result) (busyUntil time.Time, err error) {
	v, err := answer.Ints(2)
	if err == nil && v[0] == holding.StatusOK {
		if len(x.Unconfirmed) > 0 {
			f.o.TrackUnconfirmed(x.Unconfirmed...)
		}
		if len(answer.Values) == 3 {
			if token, err := parseToken(answer); err == nil {
				f.o.AcquireData = []int64{token}
			}
		}
		return busyUntil, nil
	}
	if len(x.Unconfirmed) > 0 || backend.ClassOf(err) == script.Unknown || err != nil && f.marks() { // also where the answer makes no sense, or a try before has left a mark
		stray := x.Unconfirmed
		if f.marks() { // then a copy that finds others with the lock leaves something too
			f.o.TrackUnconfirmed(stray...)
			f.a.trackCleanup(f.o)
			stray = nil
		}
		f.o.StartRollback(stray...)
	}
	if err != nil || len(x.Unconfirmed) > 0 {
		f.o = nil
	}
	if err == nil {
		if len(answer.Values) == 3 && answer.Values[2] == int64(1) {
			f.a.span.Event(tracing.EventGiveWay)
		}
		busyUntil, f.a.taken = until(v[1]), time.Time{}
		if f.a.lock.resource.Sharing == holding.Counted { // and so never a member of a group, of which another goroutine may read this
			f.a.unset = v[1] == unset
		} else {
			f.a.odd = v[1] == noTTL
		}
		// It is the lease of one owner only where nobody stands in a queue, nor gives way to a writer.
		alone := len(answer.Values) == 2 || len(answer.Values) == standingInts && answer.Values[4] == int64(0)
		if v[1] > 0 && alone && f.a.lock.resource.Sharing != holding.Counted {
			f.a.taken = busyUntil
		}
	}
	return busyUntil, err
}

func (f *initialAcquire) discard() {
	f.o.StartRollback()
	f.o = nil
}

// marks tells whether the caller leaves a mark in Redis while it waits.
func (f *initialAcquire) marks() bool {
	s := f.a.lock.sided
	return s != nil && s.Opposite().MarksWaiters && !f.a.single
}

// giveUp takes the mark back of a call that will not have the lock.
func (f *initialAcquire) giveUp() {
	if f.marks() && f.o != nil && f.o.EndCause() == nil && f.o.Count() == 0 {
		f.o.StartRollback()
		f.a.trackCleanup(f.o)
		f.o = nil
	}
}

// An again is the request of an owner that has the lock already, and is reserved for it. The owner's id stays,
// so a copy of unknown outcome may be followed by another one: both say which count
// is to be reached.
type reentrantAcquire struct {
	a      *acquisition
	o      *holding.Owner
	before int               // how many holds the owner has
	stray  []backend.Attempt // copies that may have been executed, or may still be; none once a hold has come of them
}

// begin must be called before each try. ErrUnlocked: the owner has unlocked everything.
func (r *reentrantAcquire) begin() (err error) {
	r.before, err = r.o.CheckReentry()
	if err == nil && (r.o.NoReentry || r.a.lock.resource.NoReentry) {
		return locking.ErrDeadlock // the hold came while we waited: a quorum lock's member, say
	}
	return err
}

func (r *reentrantAcquire) op() (*holding.Owner, script.Op) {
	r.o.RecordLease(r.a.lease)
	return r.o, r.a.lock.driver.Acquire(r.a.lock.resource.Key, r.o.ID, r.a.lease, r.before)
}

func (r *reentrantAcquire) reply(answer script.Reply, x backend.Result) (busyUntil time.Time, err error) {
	r.stray = append(r.stray, x.Unconfirmed...)
	v, err := answer.Ints(2)
	switch {
	case err != nil:
	case v[0] != holding.StatusOK:
		r.o.End(holding.Lost) // it is gone, though no hold had been told
		err = locking.ErrLost
	default:
		r.stray = nil // they reach for the same count
	}
	return busyUntil, err
}

// discard needs to do nothing: the next command of the owner says how many holds there are.
func (r *reentrantAcquire) discard() {}

// end frees the owner. What may have been executed in vain is undone, down to the holds that there are.
func (r *reentrantAcquire) end() {
	if len(r.stray) > 0 {
		r.o.StartRollback(r.stray...)
		r.stray = nil
	}
	r.o.Unreserve()
}
