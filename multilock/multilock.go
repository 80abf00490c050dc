package multilock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/redlock"
	"github.com/holdfast-go/holdfast/tracing"
)

// Multi is several locks as one: held if all are. All its methods may be called at once.
type Multi struct {
	door
	group   *group.Group
	ordered []*engine.Lock  // those that are no quorum locks, as they are acquired
	slots   bool            // by slot, where a member's server was known to be a cluster
	quorums []*redlock.Lock // which are acquired after those
}

type door = group.Base // embedded, and not exported

var _ locking.Lock = (*Multi)(nil)

// Red is the quorum lock, which has a package of its own.
type Red = redlock.Lock

// NewRed is redlock.New.
func NewRed(tracer *tracing.Tracer, locks ...locking.Lock) *Red { return redlock.New(tracer, locks...) }

// New makes a multi lock; nil traces nothing. What is not possible is told by its first call.
func New(tracer *tracing.Tracer, locks ...locking.Lock) *Multi {
	parts, err := flatten(locks)
	l := &Multi{group: &group.Group{Kind: "multi", Title: group.TitleOf("multi", parts, locks), Parts: parts, Err: err, Tracer: tracer}}
	l.group.Locks, l.quorums = split(parts)
	l.ordered = inOrder(l.group.Locks)
	l.slots = slices.ContainsFunc(l.ordered, (*engine.Lock).IsCluster)
	l.group.Acquire = l.acquire
	l.door = l.group.Base()
	return l
}

// Group is for other multi locks, whose members this one's may become.
func (l *Multi) Group() *group.Group {
	if l == nil {
		return nil
	}
	return l.group
}

func (l *Multi) acquire(ctx context.Context, opts []locking.AcquireOption) (*group.Hold, error) {
	members := slices.Clip(l.order())
	for _, q := range l.quorums {
		members = append(members, q.Members()...)
	}
	call, err := l.group.NewCall(ctx, members, opts)
	if err != nil {
		return nil, err
	}
	a := &acquisition{Call: call, multi: l, claims: call.Claims[:len(l.ordered)]}
	a.inquiry = call.Claims[0].NewRetryState(l.Name())
	a.begin(ctx)
	defer a.leave() // also when a tracer panics
	span, end := l.group.Trace(ctx)
	a.trace(span)
	h, err := a.run(ctx)
	end(h, call.Claims[0].Lease(), err)
	return h, err
}

func (a *acquisition) trace(span tracing.Acquire) {
	a.span = span
	for _, q := range a.quorums {
		q.Span = span
	}
	for _, c := range a.Claims {
		c.Trace(span)
	}
}

// order is the order of acquisition. A server that turned out to be a cluster, behind a
// proxy, has slots to order by that were not known when the lock was made.
func (l *Multi) order() []*engine.Lock {
	if l.isOrdered() {
		return l.ordered
	}
	return inOrder(l.group.Locks)
}

// awaitProbes lets each client find out whether its members can share a script.
func (l *Multi) awaitProbes(ctx context.Context) {
	for _, locks := range batches(l.ordered, (*engine.Lock).SameClient) {
		engine.AwaitProbe(ctx, locks)
	}
}

// isOrdered reports whether l.ordered is still the order of acquisition.
func (l *Multi) isOrdered() bool {
	return l.slots == slices.ContainsFunc(l.ordered, (*engine.Lock).IsCluster)
}

// An acquisition is one call of Lock on its way.
type acquisition struct {
	group.Call
	multi   *Multi
	claims  []*engine.Claim       // those that are not for quorum locks, in the global order
	quorums []*quorum.Acquisition // see acquireQuorums
	users   atomic.Int32          // of the claims: this call, and the quorums
	span    tracing.Acquire
	later   bool // not the first try
	split   bool // the last round had several batches

	inquiry backend.RetryState
}

// run asks for all; if there are quorum locks too, for these once the others are won. Without a majority of one
// everything is given back, and it begins anew after a pause.
func (a *acquisition) run(ctx context.Context) (*group.Hold, error) {
	for _, q := range a.quorums {
		if err := q.Group.CheckReentry(ctx); err != nil {
			return nil, named(q, err)
		}
	}
	for {
		if err := a.win(); err != nil {
			return nil, err
		}
		won, again, err := a.acquireQuorums()
		if err != nil {
			return nil, err
		}
		if !again {
			h, err := a.hold(won)
			switch {
			case h != nil:
				return h, nil
			case !errors.Is(err, backend.ErrNoReply):
				return nil, a.over(err)
			}
			if a.SingleAttempt || !a.inquiry.WaitToRetry(a.Wait, err) {
				return nil, a.over(err)
			}
		}
		a.later = true
		a.inquiry.LogIfProlonged(0)
		a.span.Event(tracing.EventRetry)
	}
}

// win asks for all that are no quorum locks; if one is busy, gives back those that it got and waits for that one
// alone; and asks for all again, in the global order.
//
// It cannot deadlock, because it holds nothing while it waits. Nor do two acquisitions keep
// each other from succeeding: of those that meet, the one that has the last of the locks
// in question, in the order that is common to all, gets the rest too. Only the first try
// goes to all servers at once, if it is not the only one: or of those that meet none might
// succeed.
func (a *acquisition) win() error {
	if len(a.claims) == 0 {
		if a.Wait.Err() != nil {
			return a.over(nil)
		}
		return nil
	}
	var waiting *engine.Claim
	for _, c := range a.claims {
		if err := c.Prepare(); err != nil {
			return err
		}
	}
	for ; ; a.later = true {
		if waiting != nil {
			switch err := waiting.Await(); {
			case errors.Is(err, locking.ErrUnavailable):
				return err // it is complete
			case err != nil && a.Wait.Err() != nil:
				return a.over(nil) // it says no more than that
			case err != nil:
				return a.over(err)
			}
		}
		if a.Wait.Err() != nil {
			return a.over(nil)
		}
		a.inquiry.LastTry = time.Now()
		busy, err := a.round(!a.later && !a.SingleAttempt)
		switch {
		case err == nil && busy == nil:
			return nil
		case errors.Is(err, script.ErrSplit):
			continue // the batches are others by now
		case busy != nil && a.SingleAttempt:
			return backend.WithContextError(a.Wait, busy.BusyError())
		case busy != nil:
			a.inquiry.RecordBusy()
			a.span.Waiting()
			if waiting != nil && waiting != busy {
				waiting.StopWaiting()
			}
			waiting = busy
			waiting.StartWaiting()
			continue
		case errors.Is(err, locking.ErrLost), backend.ClassOf(err) == script.Refused, a.SingleAttempt:
			return a.over(err)
		}
		if waiting != nil && a.split {
			waiting.StopWaiting() // another server is silent: nobody stands still behind us for that
			waiting = nil
		}
		if !a.inquiry.WaitToRetry(a.Wait, err) {
			return a.over(nil)
		}
		a.span.Event(tracing.EventRetry)
	}
}

// hold makes one hold of all. A lease of the caller's starts anew once all are held, or those
// that were acquired first would have less of it.
func (a *acquisition) hold(won []*group.Hold) (*group.Hold, error) {
	h := group.NewHold(a.multi.group, a.holds(won), len(a.multi.group.Parts), 0)
	if a.Options.Lease == 0 || len(won) == 0 && !a.split {
		for i, part := range won {
			a.quorums[i].StartKeeper(part)
		}
		return h, nil
	}
	limited, cancel := context.WithTimeout(a.Wait, backend.ReplyTimeout)
	defer cancel()
	defer a.Claims[0].Lock.OnClose(cancel)() // Wait does not end with an only client
	err := h.ExtendAll(limited, a.Options.Lease)
	if err == nil {
		return h, nil
	}
	h.MarkEnded(locking.ErrUnlocked, true)
	a.giveBack(won)
	switch {
	case errors.Is(err, locking.ErrLost):
		err = engine.ErrReplyAfterExpiry // the first ones had run out before the last were there
	case limited.Err() != nil:
		err = fmt.Errorf("%w: %w", backend.ErrNoReply, backend.MaskSentinel(context.DeadlineExceeded, err)) // which is not the caller's
	}
	return nil, err
}

// over tells why it ended without the locks.
func (a *acquisition) over(err error) error {
	switch {
	case errors.Is(err, locking.ErrLost), errors.Is(err, locking.ErrClosed):
		return err
	case errors.Is(context.Cause(a.Wait), locking.ErrClosed):
		return locking.ErrClosed // also if it is another member's client
	case errors.Is(err, locking.ErrNotAcquired):
		return err
	}
	busy, refusal := a.inquiry.LastOutcome()
	if err == nil && refusal == nil && busy && a.SingleAttempt {
		return backend.WithContextError(a.Wait, locking.ErrNotAcquired)
	}
	if err == nil {
		err = refusal
	}
	return a.Claims[0].WaitError(a.Wait, busy, err)
}

// round asks each batch in its turn, or all at once. What it got it gives back, in
// reverse, unless it got all.
func (a *acquisition) round(atOnce bool) (busy *engine.Claim, err error) {
	if a.multi.awaitProbes(a.Wait); !a.multi.isOrdered() {
		a.resort()
	}
	batches := batches(a.claims, together)
	a.split = len(batches) > 1
	a.span.Attempt()
	if atOnce && len(batches) > 1 {
		busy, err = askTogether(batches)
	} else {
		busy, err = a.askInTurn()
	}
	switch {
	case busy == nil && err == nil:
	case a.SingleAttempt && !errors.Is(err, script.ErrSplit):
		for _, c := range slices.Backward(a.claims) {
			c.ReleaseAsync()
		}
	default:
		engine.ReleaseUnused(a.Wait, a.claims) // or the next round would find them taken, by this one
		a.resort()
	}
	return busy, err
}

// askInTurn asks one batch after the other. One that turns out to be of several slots is
// asked in parts, and what was won before it is kept.
func (a *acquisition) askInTurn() (busy *engine.Claim, err error) {
	for rest := a.claims; len(rest) > 0; {
		batch := leading(rest, together)
		a.split = a.split || len(batch) < len(a.claims)
		busy, err = engine.TryAcquireAll(batch)
		switch {
		case errors.Is(err, script.ErrSplit) && len(leading(rest, together)) < len(batch):
		case busy != nil || err != nil:
			return busy, err
		default:
			rest = rest[len(batch):]
		}
	}
	return nil, nil
}

// resort puts the claims into the order of acquisition anew: a server that turned out to be
// a cluster has slots to order by.
func (a *acquisition) resort() {
	slices.SortStableFunc(a.claims, func(x, y *engine.Claim) int { return x.Lock.Compare(y.Lock) })
}

// askTogether asks all batches at once. Of several that are busy the first counts.
func askTogether(batches [][]*engine.Claim) (busy *engine.Claim, err error) {
	busies, errs := make([]*engine.Claim, len(batches)), make([]error, len(batches))
	var wg sync.WaitGroup
	for i, batch := range batches {
		wg.Go(func() { busies[i], errs[i] = engine.TryAcquireAll(batch) }) // ends with the wait, or the limit of an attempt
	}
	wg.Wait()
	for i := range batches {
		if busy == nil {
			busy = busies[i]
		}
		if err == nil {
			err = errs[i]
		}
	}
	if err != nil {
		busy = nil
	}
	return busy, err
}

// batches are those that go together, in their order.
func batches[T any](all []T, together func(a, b T) bool) (batches [][]T) {
	for rest := all; len(rest) > 0; {
		batch := leading(rest, together)
		batches = append(batches, batch)
		rest = rest[len(batch):]
	}
	return batches
}

func together(c, other *engine.Claim) bool { return c.Lock.CanShareCall(other.Lock) }

// leading are those at the beginning that go together.
func leading[T any](all []T, together func(a, b T) bool) []T {
	n := min(1, len(all))
	for n < len(all) && together(all[0], all[n]) {
		n++
	}
	return all[:n:n]
}

// holds are the holds of all parts, in the order in which these were given.
func (a *acquisition) holds(won []*group.Hold) []holding.MemberHold {
	parts := a.multi.group.Parts
	holds := make([]holding.MemberHold, 0, len(parts))
	for _, part := range parts {
		switch part := part.(type) {
		case *engine.Lock:
			i := slices.IndexFunc(a.claims, func(c *engine.Claim) bool { return c.Lock == part })
			holds = append(holds, a.claims[i].Hold())
		case *redlock.Lock:
			i := slices.IndexFunc(a.quorums, func(q *quorum.Acquisition) bool { return q.Group == part.Group() })
			holds = append(holds, won[i])
		}
	}
	return holds
}

// IsLocked tells whether all members are locked, by whomever.
func (l *Multi) IsLocked(ctx context.Context) (bool, error) {
	locked, err := ask(l.group, "inspect", func(m locking.Lock) (bool, error) { return m.IsLocked(ctx) })
	return err == nil && !slices.Contains(locked, false), err
}

// IsHeld tells whether ctx carries an owner of each member that holds it.
func (l *Multi) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount tells the smallest of the members' hold counts.
func (l *Multi) HoldCount(ctx context.Context) (int, error) {
	counts, err := ask(l.group, "count holds of", func(m locking.Lock) (int, error) { return m.HoldCount(ctx) })
	if err != nil {
		return 0, err
	}
	return slices.Min(counts), nil
}

// RemainingTTL tells the smallest of the members'; ErrNotHeld if one is free.
func (l *Multi) RemainingTTL(ctx context.Context) (time.Duration, error) {
	ttls, err := ask(l.group, "inspect", func(m locking.Lock) (time.Duration, error) { return m.RemainingTTL(ctx) })
	if err != nil {
		return 0, err
	}
	return slices.Min(ttls), nil
}

// ask asks all members, and wants an answer of all.
func ask[T any](g *group.Group, deed string, question func(locking.Lock) (T, error)) ([]T, error) {
	if err := g.CheckConfig(deed); err != nil {
		return nil, err
	}
	answers, errs := group.Parallel(g.Parts, func(part group.Part) (T, error) {
		answer, err := question(part)
		return answer, group.MemberError(part, err)
	})
	if err := backend.JoinMemberErrors(errs, 0); err != nil {
		return nil, &locking.LockError{Op: deed, Name: g.Title, Err: err}
	}
	return answers, nil
}
