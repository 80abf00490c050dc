package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/pubsub"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Claim is one lock's part in the acquisition of several. It asks without waiting, together
// with others (Ask), and waits by itself when it is told to. It is used by one goroutine
// at a time.
type Claim struct {
	Lock *Lock

	set       *claimSet
	a         *acquisition
	request   request
	waiter    waiter         // the same request, while it waits; or nil
	busyUntil time.Time      // as Redis said when another owner had the lock
	asked     *holding.Owner // by the last try, or the one under way
	won       *holding.Hold
	stray     bool // copies of the last try may still be executed, or have been
	sub       *pubsub.Subscription

	room struct { // what a and, at first, request point to, in one piece with the claim
		a     acquisition
		first initialAcquire
	}
}

// NewClaims makes a claim for each of these locks, of a call with ctx, whose waiting ends with wait. End must follow for
// each. The error is of a call that is not possible.
func NewClaims(ctx, wait context.Context, ask locking.Acquire, locks ...*Lock) ([]*Claim, error) {
	all, claims := make([]Claim, len(locks)), make([]*Claim, len(locks)) // in two pieces
	set := &claimSet{claims: all}
	for i, l := range locks {
		c := &all[i]
		c.Lock, c.set, c.a = l, set, &c.room.a
		c.a.ask = ask
		o, err := c.a.begin(l, ctx, wait)
		if err != nil {
			for _, c := range claims[:i] {
				c.End()
			}
			return nil, err
		}
		c.room.first.a = c.a
		if c.request = &c.room.first; o != nil {
			c.request = &reentrantAcquire{a: c.a, o: o}
		}
		claims[i] = c
	}
	return claims, nil
}

// Trace has the claim's waiting seen on a span.
func (c *Claim) Trace(span tracing.Acquire) {
	c.a.span, c.a.seen = span, backend.HookContext(span.Context(c.a.ctx))
}

// End must be called once for each claim, after which it is over. The last End of a
// failed call may block for up to cleanupLimit.
func (c *Claim) End() {
	c.StopWaiting()
	if f, ok := c.request.(*initialAcquire); ok {
		f.giveUp()
	}
	if c.sub != nil {
		c.sub.Close()
	}
	c.set.endClaim()
	c.a.Calls.Done()
}

// Prepare finds out how releases are told.
func (c *Claim) Prepare() error {
	return c.named(c.a.findPublish())
}

// PrepareOnce is Prepare without a second try: for who has more to do with the time than to wait for this one.
func (c *Claim) PrepareOnce() error {
	if _, err := c.a.PublishMode.Resolve(c.a.until, c.a.Closed); err != nil {
		return c.named(c.a.waitError(false, err))
	}
	return nil
}

// Bound has the claim's waiting end with wait from now on.
func (c *Claim) SetWaitContext(wait context.Context) { c.a.until = wait }

// Lease is the lease that is asked for: the watchdog's if none is.
func (c *Claim) Lease() time.Duration { return c.a.lease }

// StartWaiting has the claim wait, once Redis has said that another owner has the lock.
func (c *Claim) StartWaiting() {
	if c.waiter != nil {
		return
	}
	c.waiter = c.a.newWaiter()
	if f, ok := c.request.(*initialAcquire); ok && c.Lock.sided != nil {
		c.waiter.(*localWaiter).o, f.o = f.o, nil // with its mark
	}
	if w, ok := c.waiter.(*localWaiter); ok && w.w.BecameHead == nil && w.w.Queue.BusyUntil.IsZero() {
		w.w.Queue.BusyUntil = c.busyUntil
		c.a.WaitQueues.RecordOutcome(w.w.Queue, true, c.a.taken, nil)
	}
	c.request = c.waiter
}

// Await waits until it is time to ask; it is, if the claim does not wait.
func (c *Claim) Await() error {
	if c.waiter == nil {
		return nil
	}
	_, err := c.waiter.await() // a claim is handed nothing
	if err == nil && c.a.until.Err() != nil {
		err = c.a.waitError(c.waiter.known())
	}
	return c.named(err)
}

// StopWaiting gives the place up where the claim waits, or keeps what was won with it.
func (c *Claim) StopWaiting() {
	if c.waiter != nil {
		c.waiter.leave(c.won)
		c.waiter, c.request = nil, &initialAcquire{a: c.a}
	}
}

// Taken is the error of an attempt that found another owner with this lock.
func (c *Claim) BusyError() error { return c.Lock.MemberError(backend.BusyError(c.a.taken)) }

// BusyFor is after which time the lock may be free, as Redis said when another owner had it.
func (c *Claim) BusyFor() time.Duration { return time.Until(c.busyUntil) }

// Over tells why a call for several locks ended without them, whose waiting ends with that context. See acquisition.over.
func (c *Claim) WaitError(wait context.Context, busy bool, refusal error) error {
	return c.a.overBy(wait, time.Time{}, busy, refusal)
}

// Inquiry is for what one call for several locks asks; the log knows them by that name.
func (c *Claim) NewRetryState(name string) backend.RetryState {
	return backend.RetryState{Backend: c.a.Backend, Lock: name}
}

// Listen has messages of the lock told by wake, which has room for one.
func (c *Claim) Subscribe(wake chan struct{}) error {
	if c.sub == nil {
		c.sub = c.a.PubSub.Join(c.Lock.driver.Channel(c.Lock.resource.Key, ""), wake)
	}
	return c.sub.Err()
}

// Ask asks for the locks of all claims at once, all or nothing. They must go together
// (Together). Neither an error nor a busy one: all are won (Won). busy: that one has another owner, and nothing of the others
// is left. Nor is it after an error, once what may have been executed is undone in the background.
func TryAcquireAll(claims []*Claim) (busy *Claim, err error) {
	a := claims[0].a
	for i, c := range claims {
		if err := c.begin(); err != nil {
			freeAll(claims[:i])
			return nil, c.named(err)
		}
	}
	defer freeAll(claims)
	op := claims[0].op()
	if len(claims) > 1 {
		ops := make([]script.Op, len(claims))
		ops[0] = op
		for i, c := range claims[1:] {
			ops[i+1] = c.op()
		}
		op = script.Atomic(ops)
	}
	var x backend.Result
	if len(claims) == 1 {
		x = a.Exec(a.until, a.seen, a.Closed, op)
	} else {
		// A second copy could come late, find one of the locks busy, and take back others that are holds by then.
		x = a.ExecOnce(a.until, a.seen, a.Closed, a.single, op)
		x.Replies = x.Replies[0].Split(len(claims))
	}
	for i, c := range claims {
		isBusy, failed := c.reply(x.Replies[i], x.ForMember(i, len(claims)))
		if isBusy {
			busy = c
		}
		if err == nil || errors.Is(err, script.ErrRolledBack) {
			err = c.named(failed)
		}
	}
	if busy != nil {
		if err := busy.a.doubt(); err != nil {
			return nil, busy.named(err)
		}
		return busy, nil
	}
	if err == nil {
		err = admitAll(claims, x.Sent)
	}
	return nil, err
}

// op is what to send.
func (c *Claim) op() (op script.Op) {
	c.asked, op = c.request.op()
	return op
}

// begin reserves the owner of a claim that re-enters.
func (c *Claim) begin() error {
	c.won, c.stray = nil, false
	r, ok := c.request.(*reentrantAcquire)
	if !ok {
		return nil
	}
	if err := r.o.Reserve(c.a.until, c.a.Closed); err != nil {
		return notAsked{c.a.waitError(false, nil)}
	}
	err := r.begin()
	if err != nil {
		r.o.Unreserve()
	}
	if errors.Is(err, locking.ErrUnlocked) { // everything: ctx names nobody any more
		if c.request = (&initialAcquire{a: c.a}); c.a.waitsForItself() {
			return locking.ErrDeadlock
		}
		return nil
	}
	return err
}

// notAsked marks the error of a claim whose owner was not free in time: Redis was not asked.
type notAsked struct{ error }

func (n notAsked) Unwrap() error { return n.error }

// WasAsked tells whether the error that a claim got is one of Redis, or of its silence.
func WasSent(err error) bool {
	var n notAsked
	return !errors.As(err, &n)
}

// freeAll frees the owners that re-enter.
func freeAll(claims []*Claim) {
	for _, c := range claims {
		if r, ok := c.request.(*reentrantAcquire); ok {
			r.end()
		}
	}
}

// reply takes the claim's share of the answer: busy, another owner has the lock; or an error.
func (c *Claim) reply(answer script.Reply, x backend.Result) (busy bool, err error) {
	c.stray = len(x.Unconfirmed) > 0
	busyUntil, err := c.request.reply(answer, x)
	if _, queues := c.request.(*fairWaiter); queues && len(x.Unconfirmed) > 0 && x.Unconfirmed[0].Members > 0 {
		// A place keeps its owner. Were that one asked for again, this copy could still come,
		// find it with the lock and another member busy, and take back what is a hold by then.
		c.StopWaiting()
	}
	if err == nil && !busyUntil.IsZero() {
		c.busyUntil = busyUntil
		return true, nil
	}
	return false, c.a.ExplainClientMismatch(err)
}

func admitAll(claims []*Claim, sent time.Time) (err error) {
	for _, c := range claims {
		var failed error
		if c.won, failed = c.a.admit(c.request, c.asked, sent); failed != nil {
			err = c.named(failed)
		}
	}
	if err != nil {
		for _, c := range claims {
			c.ReleaseAsync()
		}
	}
	return err
}

// Start sends what Ask would send for the claim alone, and does not wait; Heard must follow, or GoOn. Until then
// the owner is reserved: who has it from a context already, see Carrier, waits for the answer.
// It is nil if the claim Waits: for the owner that it re-enters, or for a cluster that has to be
// asked how releases are told.
func (c *Claim) Start() *script.Call {
	c.set.async.Store(true)
	c.won, c.stray = nil, false
	if c.MayBlock() {
		return nil
	}
	op := c.op()
	c.asked.TryReserve() // nobody else knows this owner yet
	return c.a.Sender.StartContext(c.a.seen, script.AnyConnection, op)
}

// Carrier is the owner that Start asked for.
func (c *Claim) OwnerLookup() holding.OwnerLookup { return c.asked }

// Waits tells whether there may be something to wait for before the claim can ask.
func (c *Claim) MayBlock() bool {
	_, reenters := c.request.(*reentrantAcquire)
	return reenters || c.a.PublishMode.Command() == ""
}

// Unanswered is why Start has no answer, and GoOn may get one: its connection was lost, or is silent. Otherwise it is nil.
func (c *Claim) NoReplyError(call *script.Call) error { return c.named(backend.NoReplyError(call)) }

// Heard takes what has come of Start by now, as Ask would: won, or busy, or an error. What has
// not been answered is withdrawn, or undone in the background.
func (c *Claim) Collect(call *script.Call) (busy bool, err error) {
	return c.take(backend.Collect(call))
}

// GoOn is Heard for a call that is lost, or silent for long: it sends further copies and waits for an answer.
func (c *Claim) Resume(call *script.Call) (busy bool, err error) {
	a := c.a
	return c.take(a.Engine.Resume(a.until, a.seen, a.Closed, call, c.op()))
}

// take takes what has come of a call for the claim alone.
func (c *Claim) take(x backend.Result) (busy bool, err error) {
	o := c.asked
	defer o.Unreserve()
	busy, err = c.reply(x.Replies[0], x)
	if err == nil && !busy {
		c.won, err = c.a.admit(c.request, o, x.Sent)
	}
	return busy, c.named(err)
}

// Won is the hold that the last try won; nil if it did not.
func (c *Claim) Hold() holding.MemberHold {
	if c.won == nil {
		return nil
	}
	return c.won
}

// MayArrive tells whether a lock that was not won may be there all the same, or still come. The error of the last try
// alone does not tell: it is that of one copy, and there may be others.
func (c *Claim) MayBeLocked(err error) bool { return c.stray || backend.ClassOf(err) == script.Unknown }

// Drop gives back what was won, and with it the place where the claim waited: its owner is
// used up.
func (c *Claim) ReleaseAsync() {
	if c.won != nil {
		c.won.End(holding.Unlocked)
		c.spent()
	}
}

// spent: what was won is given back.
func (c *Claim) spent() {
	c.a.trackCleanup(c.asked)
	c.won = nil
	if c.waiter != nil {
		c.waiter.leave(nil)
		c.waiter = nil
	}
	if _, reenters := c.request.(*reentrantAcquire); !reenters {
		c.request = &initialAcquire{a: c.a}
	}
}

// GiveBack is Drop for all claims that won, the last one first, but waits for the answers, see holding.GiveBack.
func ReleaseUnused(wait context.Context, claims []*Claim) {
	var won []*holding.Hold
	for _, c := range slices.Backward(claims) {
		if c.won != nil {
			won = append(won, c.won)
		}
	}
	if len(won) == 0 {
		return
	}
	wait, cancel := context.WithCancel(wait)
	defer cancel()
	defer claims[0].Lock.OnClose(cancel)() // wait ends with each of several clients, not with an only one
	holding.ReleaseUnused(wait, won)
	for _, c := range claims {
		if c.won != nil {
			c.spent()
		}
	}
}

func (c *Claim) named(err error) error {
	if errors.Is(err, script.ErrRolledBack) {
		return err
	}
	return c.Lock.MemberError(err)
}
