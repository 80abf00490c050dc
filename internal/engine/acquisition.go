package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// An acquisition is one call of Lock on its way.
type acquisition struct {
	*Engine
	lock   *Lock
	ask    locking.Acquire
	lease  time.Duration
	single bool // the caller wants a single attempt
	alone  bool // it asks for no other lock
	anew   bool // it is for a new owner, whatever ctx carries

	ctx    context.Context // the caller's
	until  context.Context // ends with ctx, and when the wait runs out
	cancel func()          // ends until, if it is not ctx
	span   tracing.Acquire
	seen   context.Context // what hooks of the Redis client see, see backend.SeenBy
	line   *localWaiter    // where it stands in line, if it does
	place  localWaiter     // the room for that
	taken  time.Time       // until when another owner has the lock, as Redis has said; zero: it has not
	began  time.Time       // of a lock with two sides
	unset  bool            // nobody has set the permits that it waits for
	odd    bool            // others have the lock, but it has no TTL

	cleanups []cleanup // what the call waits for if it fails
}

// ErrLate: the lock was acquired, but its lease had run out by then.
var ErrReplyAfterExpiry = errors.New("holdfast: Redis answered after the lease had run out")

// begin counts a call in, for what is in ask or what opts say, unless the lock, ctx or the client forbids it; end must follow. Its waiting ends with until. outer is the
// owner of the lock that ctx carries.
func (a *acquisition) begin(l *Lock, ctx, until context.Context, opts ...locking.AcquireOption) (outer *holding.Owner, err error) {
	if len(opts) > 0 {
		if a.ask, err = locking.NewAcquire(opts...); err != nil {
			return nil, err
		}
	}
	if err := l.enter(ctx); err != nil {
		return nil, err
	}
	a.Engine, a.lock, a.ctx, a.until, a.lease, a.single = l.engine, l, ctx, until, a.ask.Lease, a.ask.Bounded && a.ask.Wait == 0
	if a.lease == 0 {
		a.lease = max(l.resource.Lease, a.ask.MinHold)
	}
	a.seen = context.Background()
	if _, passes := l.driver.(TransferDriver); a.ask.MinHold != 0 && !passes {
		a.Calls.Done()
		return nil, errors.New("holdfast: WithMinHold requires an RLock, a FairLock or a FencedLock")
	}
	if a.anew || l.resource.Sharing == holding.Counted { // permits are taken anew each time
		return nil, nil
	}
	outer, _ = ctx.Value(l.resource.ContextKey).(*holding.Owner)
	if outer != nil && (outer.NoReentry || l.resource.NoReentry) && outer.EndCause() == nil && outer.Count() > 0 {
		a.Calls.Done()
		return nil, locking.ErrDeadlock
	}
	if l.sided != nil {
		a.began = time.Now()
		if outer == nil && a.waitsForItself() {
			a.Calls.Done()
			return nil, locking.ErrDeadlock
		}
	}
	return outer, nil
}

// enter counts a call in, unless the lock, ctx or the client forbids it. Calls.Done must follow.
func (l *Lock) enter(ctx context.Context) error {
	switch {
	case l.err != nil:
		return l.err
	case ctx == nil:
		return backend.ErrNilContext
	case ctx.Err() != nil:
		return backend.ContextError(ctx)
	}
	return l.engine.BeginCall()
}

// tell ends the span, and gives the hold its own.
func (a *acquisition) tell(h *holding.Hold, err error) {
	if err != nil {
		a.span.End(Outcome(a.ctx, err), "", false, a.lease, err)
		return
	}
	told := false
	defer func() {
		if !told { // the tracer has panicked, and nobody gets the hold
			h.End(holding.Unlocked)
		}
	}()
	a.span.End(tracing.Acquired, h.Owner(), h.Count() > max(1, a.lock.resource.Weight), a.lease, nil)
	span := a.span.Hold(h.Owner())
	if token := h.Token(); token != 0 {
		span.Token(token)
	}
	h.Trace(span)
	told = true
}

func (a *acquisition) end() {
	if a.line != nil {
		a.line.leave(nil) // mostly it has left
	}
	if a.cancel != nil {
		a.cancel()
	}
	a.Calls.Done()
}

// prepare starts the wait and the span. Then it finds out how a release will be told.
func (a *acquisition) prepare() error {
	if a.ask.Bounded && !a.single {
		a.until, a.cancel = context.WithTimeout(a.ctx, a.ask.Wait)
	}
	seen := a.ctx
	if a.Tracer != nil {
		a.span = a.Tracer.Acquire(a.ctx, a.lock.driver.Kind(), a.lock.resource.Name)
		if n := a.lock.resource.Weight; n > 0 {
			a.span.Permits(n)
		}
		seen = a.span.Context(a.ctx)
	}
	a.seen = backend.HookContext(seen)
	if a.PublishMode.Resolved.Load() {
		return nil
	}
	return a.findPublish()
}

// findPublish finds out how a release will be told, so that nothing is acquired that
// could not be released. Only a cluster has to be asked, and only once.
func (a *acquisition) findPublish() error {
	if a.PublishMode.Command() != "" {
		return nil
	}
	q := backend.RetryState{Backend: a.Backend, Lock: a.lock.resource.Name}
	for {
		q.LastTry = time.Now()
		_, err := a.PublishMode.Resolve(a.until, a.Closed)
		if err == nil {
			return nil
		}
		if a.single || backend.ClassOf(err) == script.Refused || !q.WaitToRetry(a.until, err) {
			return a.waitError(false, q.LastError(err))
		}
	}
}

// once is a single attempt, beside the line or the queue.
func (a *acquisition) once() (*holding.Hold, error) {
	h, err := a.try(&initialAcquire{a: a})
	switch {
	case err != nil:
		return nil, a.waitError(false, err)
	case h == nil:
		return nil, backend.WithContextError(a.ctx, a.busy(a.taken))
	}
	return h, nil
}

// reenter acquires once more for an owner that has the lock. It is neither a hold nor an error if the owner has unlocked
// everything.
func (a *acquisition) reenter(o *holding.Owner) (*holding.Hold, error) {
	until := a.until
	if a.single {
		limited, cancel := context.WithTimeout(until, backend.ReplyTimeout)
		defer cancel()
		until = limited
	}
	r := &reentrantAcquire{a: a, o: o}
	if err := o.Reserve(until, a.Closed); err != nil {
		return nil, a.waitError(false, nil)
	}
	defer r.end()
	q := backend.RetryState{Backend: a.Backend, Lock: a.lock.resource.Name}
	for {
		if err := r.begin(); errors.Is(err, locking.ErrUnlocked) {
			if a.waitsForItself() {
				return nil, locking.ErrDeadlock
			}
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		q.LastTry = time.Now()
		h, err := a.try(r)
		switch {
		case err == nil:
			return h, nil
		case errors.Is(err, locking.ErrLost), backend.ClassOf(err) == script.Refused:
			return nil, err
		case a.single || !q.WaitToRetry(a.until, err):
			return nil, a.waitError(false, q.LastError(err))
		}
		a.span.Event(tracing.EventRetry)
	}
}

// poll waits by the policy's pauses alone. Pauses after errors are the client's.
func (a *acquisition) poll(policy backoff.BackOff) (*holding.Hold, error) {
	if policy == nil {
		return nil, errors.New("holdfast: the function passed to WithPolling returned a nil BackOff")
	}
	policy.Reset()
	q := backend.RetryState{Backend: a.Backend, Lock: a.lock.resource.Name}
	r := &initialAcquire{a: a}
	defer r.giveUp()
	for {
		q.LastTry = time.Now()
		h, err := a.try(r)
		goOn := false
		switch {
		case h != nil:
			return h, nil
		case backend.ClassOf(err) == script.Refused:
			return nil, err
		case err != nil:
			goOn = q.WaitToRetry(a.until, err)
		default:
			q.RecordBusy()
			a.span.Waiting()
			goOn = a.Sleep(a.until, policy.NextBackOff(), a.Closed)
			if !goOn && a.until.Err() == nil && a.Running.Err() == nil {
				return nil, a.busy(a.taken) // the policy said Stop
			}
		}
		if !goOn {
			return nil, a.waitError(q.LastOutcome())
		}
		a.span.Event(tracing.EventRetry)
	}
}

// A waiter is a request that waits between its tries: in line with other callers of this client (inLine), or at a
// place in a queue in Redis (inQueue).
type waiter interface {
	request
	// await waits until it is time to ask. At first it is. A hold was handed over meanwhile.
	await() (*holding.Hold, error)
	// known is what Redis said last: busy, another owner had the lock; or else a refusal.
	known() (busy bool, refusal error)
	// leave ends the waiting, with a hold or without. Nothing of another owner is left
	// behind, and whoever is next comes.
	leave(h *holding.Hold)
}

func (a *acquisition) newWaiter() waiter {
	if q, ok := a.lock.driver.(FairQueueDriver); ok {
		return a.takePlace(q)
	}
	return a.joinLine()
}

// wait is the wait loop: ask; if another owner has the lock, wait for a message or for the
// moment when it may be ours without one; ask again.
//
// No message can be missed. A waiter subscribes when it is told to wait, and the
// confirmation is a wake-up like any message, so what was published before it is made
// good by the try that follows. A wake-up that comes during a try stays there and causes
// another one; one that comes beside a hand-over leaves the question to who is next.
func (a *acquisition) wait(w waiter) (h *holding.Hold, err error) {
	defer func() { w.leave(h) }() // also when a tracer or a back-off of the caller's panics
	q := backend.RetryState{Backend: a.Backend, Lock: a.lock.resource.Name}
	over := func() error {
		busy, refusal := w.known()
		if refusal == nil {
			refusal = q.LastError(nil)
		}
		return a.waitError(busy, refusal)
	}
	for {
		if h, err = w.await(); h != nil || err != nil {
			return h, err
		}
		if a.until.Err() != nil {
			return nil, over()
		}
		q.LastTry = time.Now()
		h, err = a.try(w)
		if h != nil {
			return h, nil
		}
		if err == nil {
			q.RecordBusy()
			a.span.Waiting()
			continue
		}
		if backend.ClassOf(err) == script.Refused {
			return nil, err
		}
		if !q.WaitToRetry(a.until, err) {
			return nil, over()
		}
		if errors.Is(err, ErrReplyAfterExpiry) {
			w.leave(nil)
			w = a.newWaiter()
		}
		a.span.Event(tracing.EventRetry)
	}
}

// over tells why the waiting ended without the lock. busy: Redis answered that
// another owner has it. refusal: what it said instead, or that it did not answer.
func (a *acquisition) waitError(busy bool, refusal error) error {
	return a.overBy(a.until, a.taken, busy, refusal)
}

// busy is ErrNotAcquired, and says what is known: until when another owner has the lock, or that nobody has set the permits.
func (a *acquisition) busy(taken time.Time) error {
	if a.unset {
		return fmt.Errorf("%w, the semaphore's permits have not been set", locking.ErrNotAcquired)
	}
	return backend.BusyError(taken)
}

func (a *acquisition) overBy(until context.Context, taken time.Time, busy bool, refusal error) error {
	switch {
	case a.Running.Err() != nil:
		return locking.ErrClosed
	case busy && until.Err() != nil && backend.IsNoReply(refusal):
		return backend.WithContextError(a.ctx, a.busy(taken))
	case refusal == nil:
		refusal = backend.ErrNoReply
	}
	return backend.WithContextError(a.ctx, backend.PublicError(refusal))
}

// Outcome is how a span tells the end of an acquisition.
func Outcome(ctx context.Context, err error) tracing.Outcome {
	switch {
	case err == nil:
		return tracing.Acquired
	case errors.Is(err, locking.ErrNotAcquired) && !errors.Is(err, context.DeadlineExceeded):
		return tracing.NotAcquired
	case ctx.Err() != nil, errors.Is(err, locking.ErrClosed):
		return tracing.Cancelled
	default:
		return tracing.Error
	}
}
