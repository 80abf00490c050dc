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
	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/redlock"
	"github.com/holdfast-go/holdfast/tracing"
)

// Multi is a lock that is held when all of its members are held. Create one with
// [github.com/holdfast-go/holdfast.Client.MultiLock]. It is safe for concurrent use.
//
// Multi also has the methods Name, Lock, TryLock and Do, with the semantics and errors
// that [locking.Lock] describes. Name lists the members, as in "multi(a, b)".
// [locking.WithMinHold] applies to each member, and is an error if any member is a quorum
// lock, a read lock or a write lock.
type Multi struct {
	base
	group   *group.Group
	ordered []*engine.Lock // the single locks, in acquisition order
	// A member was known to be on a cluster when ordered was sorted.
	orderedBySlot bool
	quorums       []*redlock.Lock // acquired after the single locks
}

type base = group.Base // lets Multi embed group.Base as an unexported field

var _ locking.Lock = (*Multi)(nil)

// Red is an alias for [redlock.Lock].
type Red = redlock.Lock

// NewRed calls [redlock.New].
//
// Deprecated: Use [github.com/holdfast-go/holdfast.Client.RedLock].
func NewRed(tracer *tracing.Tracer, locks ...locking.Lock) *Red { return redlock.New(tracer, locks...) }

// New returns a multi lock with the given members. Applications should use
// [github.com/holdfast-go/holdfast.Client.MultiLock], which supplies the client's tracer.
// A nil tracer disables tracing.
//
// New does not contact Redis. Invalid members are reported when the lock is first used.
func New(tracer *tracing.Tracer, locks ...locking.Lock) *Multi {
	parts, err := flatten(locks)
	l := &Multi{group: &group.Group{
		Kind: "multi", Title: group.TitleOf("multi", parts, locks),
		Parts: parts, Err: err, Tracer: tracer,
	}}
	l.group.Locks, l.quorums = split(parts)
	l.ordered = sortedLocks(l.group.Locks)
	l.orderedBySlot = slices.ContainsFunc(l.ordered, (*engine.Lock).UsesSlots)
	l.group.Acquire = l.acquire
	l.base = l.group.Base()
	return l
}

// Group returns the lock's internal representation, or nil if l is nil. It exists so that
// multi locks can be nested and is not meant for applications.
func (l *Multi) Group() *group.Group {
	if l == nil {
		return nil
	}
	return l.group
}

func (l *Multi) acquire(ctx context.Context, site callsite.Site, opts []locking.AcquireOption) (*group.Hold, error) {
	members := slices.Clip(l.order())
	for _, q := range l.quorums {
		members = append(members, q.Members()...)
	}
	call, err := l.group.NewCall(ctx, site, members, opts)
	if err != nil {
		return nil, err
	}
	a := &acquisition{Call: call, multi: l, claims: call.Claims[:len(l.ordered)]}
	a.retry = call.Claims[0].NewRetryState(l.Name())
	a.initQuorums(ctx)
	defer a.finish() // even if a tracer panics
	span, end := l.group.Trace(ctx)
	a.trace(span)
	var watch *engine.Watch
	watch, a.Wait = engine.WatchClaims(a.Wait, a.claims)
	defer watch.End()
	h, err := a.run(ctx)
	err = watch.Explain(err)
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

// order returns the single locks in acquisition order. That can differ from l.ordered: a
// server behind a proxy may turn out to be a cluster after the lock was created, and its
// keys are then ordered by slot.
func (l *Multi) order() []*engine.Lock {
	if l.isOrdered() {
		return l.ordered
	}
	return sortedLocks(l.group.Locks)
}

// awaitProbes waits briefly for each client to learn whether its members can share a
// script call.
func (l *Multi) awaitProbes(ctx context.Context) {
	for _, locks := range batches(l.ordered, (*engine.Lock).SameClient) {
		engine.AwaitProbe(ctx, locks)
	}
}

// isOrdered reports whether l.ordered is still the acquisition order.
func (l *Multi) isOrdered() bool {
	return l.orderedBySlot == slices.ContainsFunc(l.ordered, (*engine.Lock).UsesSlots)
}

// An acquisition is the state of one Lock call in progress.
type acquisition struct {
	group.Call
	multi           *Multi
	claims          []*engine.Claim       // the single locks' claims, in acquisition order
	quorums         []*quorum.Acquisition // see acquireQuorums
	refs            atomic.Int32          // users of the claims: the call and each quorum
	span            tracing.Acquire
	retrying        bool // this is not the first round
	multipleBatches bool // the last round had more than one batch

	retry backend.RetryState
	// nameBusy adds to an error the member that was last found busy. It is nil until then.
	nameBusy func(error) error
}

// run acquires the single locks and then the quorum locks. If a quorum lock gets no
// majority, run releases everything and starts again after a pause.
func (a *acquisition) run(ctx context.Context) (*group.Hold, error) {
	for _, q := range a.quorums {
		if err := q.Group.CheckReentry(ctx); err != nil {
			return nil, quorumError(q, err)
		}
	}
	for {
		if err := a.acquireSingles(); err != nil {
			return nil, err
		}
		won, retry, err := a.acquireQuorums()
		if err != nil {
			return nil, err
		}
		if !retry {
			h, err := a.newHold(won)
			switch {
			case h != nil:
				return h, nil
			case !errors.Is(err, backend.ErrNoReply):
				return nil, a.waitError(err)
			}
			if a.SingleAttempt || !a.retry.WaitToRetry(a.Wait, err) {
				return nil, a.waitError(err)
			}
		}
		a.retrying = true
		a.retry.LogIfProlonged(0)
		a.span.Event(tracing.EventRetry)
	}
}

// acquireSingles acquires all members that are not quorum locks. If one is busy, it
// releases the others, waits for that member alone, and then tries all of them again in
// the global order.
//
// It cannot deadlock, because it holds nothing while it waits. Contenders cannot all fail
// each other either: the one that gets the last contested lock in the global order also
// gets the rest. That argument needs sequential rounds, so only the first round is
// concurrent, and only if the caller allows further rounds.
func (a *acquisition) acquireSingles() error {
	if len(a.claims) == 0 {
		if a.Wait.Err() != nil {
			return a.waitError(nil)
		}
		return nil
	}
	var waiting *engine.Claim
	for _, c := range a.claims {
		if err := c.Prepare(); err != nil {
			return err
		}
	}
	for ; ; a.retrying = true {
		if waiting != nil {
			switch err := waiting.Await(); {
			case errors.Is(err, locking.ErrUnavailable):
				return err // already the final error
			case err != nil && a.Wait.Err() != nil:
				return a.waitError(nil) // err only says that the wait ended
			case err != nil:
				return a.waitError(err)
			}
		}
		if a.Wait.Err() != nil {
			return a.waitError(nil)
		}
		a.retry.LastAttempt = time.Now()
		busy, err := a.round(!a.retrying && !a.SingleAttempt)
		switch {
		case err == nil && busy == nil:
			return nil
		case errors.Is(err, script.ErrSplit):
			continue // the batches have changed
		case busy != nil && a.SingleAttempt:
			return busy.Lock.MemberError(backend.WithContextError(a.Wait, busy.BusyError()))
		case busy != nil:
			a.retry.RecordBusy()
			a.nameBusy = busy.Lock.MemberError
			a.span.Waiting()
			if waiting != nil && waiting != busy {
				waiting.StopWaiting()
			}
			waiting = busy
			waiting.StartWaiting()
			continue
		case errors.Is(err, locking.ErrLost), script.ClassOf(err) == script.Refused, a.SingleAttempt:
			return a.waitError(err)
		}
		if waiting != nil && a.multipleBatches {
			// Another server may be the one that is failing. Leave the queue, so that the
			// waiters behind this call are not blocked meanwhile.
			waiting.StopWaiting()
			waiting = nil
		}
		if !a.retry.WaitToRetry(a.Wait, err) {
			return a.waitError(nil)
		}
		a.span.Event(tracing.EventRetry)
	}
}

// newHold combines the members into one hold. With a fixed lease and several batches or
// any quorum lock, it restarts the lease on all members, because those acquired first
// have already used part of it. If that fails, it releases everything.
func (a *acquisition) newHold(won []*group.Hold) (*group.Hold, error) {
	h := group.NewHold(a.multi.group, a.holds(won), len(a.multi.group.Parts), 0)
	if a.Options.Lease == 0 || len(won) == 0 && !a.multipleBatches {
		for i, part := range won {
			a.quorums[i].StartKeeper(part)
		}
		return h, nil
	}
	limited, cancel := context.WithTimeout(a.Wait, backend.ReplyTimeout)
	defer cancel()
	// With a single client, Close does not cancel a.Wait.
	defer a.Claims[0].Lock.OnClose(cancel)()
	err := h.ExtendAll(limited, a.Options.Lease)
	if err == nil {
		return h, nil
	}
	h.MarkEnded(locking.ErrUnlocked, true)
	a.releaseAll(won)
	switch {
	case errors.Is(err, locking.ErrLost):
		// The first members expired before the last were acquired.
		err = engine.ErrReplyAfterExpiry
	case limited.Err() != nil:
		// The deadline is not the caller's, so the error must not match DeadlineExceeded.
		err = fmt.Errorf("%w: %w", backend.ErrNoReply, backend.MaskSentinel(context.DeadlineExceeded, err))
	}
	return nil, err
}

// waitError returns the error for a call that ends without the lock. err is the immediate
// cause, or nil to report the last recorded outcome.
func (a *acquisition) waitError(err error) error {
	switch {
	case errors.Is(err, locking.ErrLost), errors.Is(err, locking.ErrClosed):
		return err
	case errors.Is(context.Cause(a.Wait), locking.ErrClosed):
		return locking.ErrClosed // whichever member's client was closed
	case errors.Is(err, locking.ErrNotAcquired):
		return err
	}
	busy, lastErr := a.retry.LastOutcome()
	if err == nil && lastErr == nil && busy && a.SingleAttempt {
		return a.nameBusy(backend.WithContextError(a.Wait, locking.ErrNotAcquired))
	}
	if err == nil {
		err = lastErr
	}
	if err = a.Claims[0].WaitError(a.Wait, busy, err); errors.Is(err, locking.ErrNotAcquired) && a.nameBusy != nil {
		return a.nameBusy(err)
	}
	return err
}

// round tries every batch once, concurrently or in order. Unless it acquires all of them,
// it releases what it acquired in reverse order. busy is the claim of a member that
// another owner holds.
func (a *acquisition) round(concurrent bool) (busy *engine.Claim, err error) {
	if a.multi.awaitProbes(a.Wait); !a.multi.isOrdered() {
		a.sortClaims()
	}
	batches := batches(a.claims, canShareCall)
	a.multipleBatches = len(batches) > 1
	a.span.Attempt()
	if concurrent && len(batches) > 1 {
		busy, err = tryConcurrently(batches)
	} else {
		busy, err = a.trySequentially()
	}
	switch {
	case busy == nil && err == nil:
	case a.SingleAttempt && !errors.Is(err, script.ErrSplit):
		for _, c := range slices.Backward(a.claims) {
			c.ReleaseAsync()
		}
	default:
		// Wait for the releases, or the next round would find this round's locks.
		engine.ReleaseUnused(a.Wait, a.claims)
		a.sortClaims()
	}
	return busy, err
}

// trySequentially tries the batches in order and stops at the first that fails. If a
// batch turns out to span several slots, it is split and retried, and the earlier batches
// stay acquired.
func (a *acquisition) trySequentially() (busy *engine.Claim, err error) {
	for rest := a.claims; len(rest) > 0; {
		batch := firstBatch(rest, canShareCall)
		a.multipleBatches = a.multipleBatches || len(batch) < len(a.claims)
		busy, err = engine.TryAcquireAll(batch)
		switch {
		case errors.Is(err, script.ErrSplit) && len(firstBatch(rest, canShareCall)) < len(batch):
		case busy != nil || err != nil:
			return busy, err
		default:
			rest = rest[len(batch):]
		}
	}
	return nil, nil
}

// sortClaims restores the acquisition order, which changes when a server turns out to be
// a cluster and its keys are ordered by slot.
func (a *acquisition) sortClaims() {
	slices.SortStableFunc(a.claims, func(x, y *engine.Claim) int { return x.Lock.Compare(y.Lock) })
}

// tryConcurrently tries all batches concurrently. It returns the first error in batch
// order or, if there is none, the first busy claim.
func tryConcurrently(batches [][]*engine.Claim) (busy *engine.Claim, err error) {
	busies, errs := make([]*engine.Claim, len(batches)), make([]error, len(batches))
	var wg sync.WaitGroup
	for i, batch := range batches {
		// Each call is bounded by the wait and the timeout of an attempt.
		wg.Go(func() { busies[i], errs[i] = engine.TryAcquireAll(batch) })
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

// batches splits all into runs of consecutive elements that belong in the same batch.
func batches[T any](all []T, sameBatch func(a, b T) bool) (batches [][]T) {
	for rest := all; len(rest) > 0; {
		batch := firstBatch(rest, sameBatch)
		batches = append(batches, batch)
		rest = rest[len(batch):]
	}
	return batches
}

func canShareCall(c, other *engine.Claim) bool { return c.Lock.CanShareCall(other.Lock) }

// firstBatch returns the leading elements of all that belong in the same batch.
func firstBatch[T any](all []T, sameBatch func(a, b T) bool) []T {
	n := min(1, len(all))
	for n < len(all) && sameBatch(all[0], all[n]) {
		n++
	}
	return all[:n:n]
}

// holds returns the holds of all parts, in the order in which the caller gave the locks.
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

// IsLocked reports whether every member is locked, not necessarily by the same holder. It
// returns an error if any member cannot be queried.
func (l *Multi) IsLocked(ctx context.Context) (bool, error) {
	locked, err := queryAll(l.group, "look at", func(m locking.Lock) (bool, error) { return m.IsLocked(ctx) })
	return err == nil && !slices.Contains(locked, false), err
}

// IsHeld reports whether every member is held by the owner that ctx carries for it (see
// [locking.Hold]). It returns an error if any member cannot be queried.
func (l *Multi) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount returns the smallest of the members' hold counts for the owners that ctx
// carries, or 0 if it carries none. It returns an error if any member cannot be queried.
func (l *Multi) HoldCount(ctx context.Context) (int, error) {
	counts, err := queryAll(l.group, "count holds of", func(m locking.Lock) (int, error) { return m.HoldCount(ctx) })
	if err != nil {
		return 0, err
	}
	return slices.Min(counts), nil
}

// RemainingTTL returns the shortest TTL among the members, regardless of their owners. It
// returns an error if any member cannot be queried, and one that wraps
// [locking.ErrNotHeld] if any member is free.
func (l *Multi) RemainingTTL(ctx context.Context) (time.Duration, error) {
	ttls, err := queryAll(l.group, "look at", func(m locking.Lock) (time.Duration, error) { return m.RemainingTTL(ctx) })
	if err != nil {
		return 0, err
	}
	return slices.Min(ttls), nil
}

// queryAll runs query on all parts concurrently, and fails if any of them fails.
func queryAll[T any](g *group.Group, op string, query func(locking.Lock) (T, error)) ([]T, error) {
	if err := g.CheckConfig(op); err != nil {
		return nil, err
	}
	results, errs := group.Parallel(g.Parts, func(part group.Part) (T, error) {
		result, err := query(part)
		return result, group.MemberError(part, err)
	})
	if err := backend.JoinMemberErrors(errs, 0); err != nil {
		return nil, &locking.LockError{Op: op, Name: g.Title, Err: err}
	}
	return results, nil
}
