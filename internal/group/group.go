// Package group is what multi and quorum locks have in common: several locks as one, and their holds as one.
package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Group is several locks as one.
type Group struct {
	Kind   string         // for spans: "multi", "red"
	Title  string         // "multi(a, b)", "red(a, b, c)"
	Parts  []Part         // what it is made of, in the order in which that was given
	Locks  []*engine.Lock // those parts that are no quorum locks, in the same order
	Err    error          // why no call can be made
	Tracer *tracing.Tracer

	// Acquire is the kind's own way to acquire.
	Acquire func(ctx context.Context, opts []locking.AcquireOption) (*Hold, error)
}

// A Part is what a group is made of: a single lock, or a quorum lock.
type Part interface {
	locking.Lock
	// Members are the locks of a quorum lock; a single lock is its own.
	Members() []*engine.Lock
}

// A Door is what all groups do alike. It is embedded in their types.
type Door struct{ g *Group }

// Door makes it.
func (g *Group) Door() Door { return Door{g} }

// Name lists the members.
func (d *Door) Name() string { return d.g.Title }

// Lock waits until enough members are acquired, or ctx ends.
func (d *Door) Lock(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	h, err := d.g.Acquire(ctx, opts)
	if err != nil {
		return nil, &locking.LockError{Op: "acquire", Name: d.g.Title, Err: err}
	}
	return h, nil
}

// TryLock waits at most that long for other owners.
func (d *Door) TryLock(ctx context.Context, wait, lease time.Duration) (locking.Hold, error) {
	return d.Lock(ctx, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires, runs fn with the hold's context and releases.
func (d *Door) Do(ctx context.Context, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	if fn == nil {
		return engine.NilFuncError(d.g.Title)
	}
	h, err := d.Lock(ctx, opts...)
	if err != nil {
		return err
	}
	return engine.RunAndUnlock(ctx, h, fn)
}

// MemberError says which of a multi lock's members an error is about.
func (g *Group) MemberError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("member %q: %w", g.Title, err)
}

// A Call is one call of Lock on its way: a claim for each member.
type Call struct {
	Ask    locking.Acquire
	Claims []*engine.Claim
	Single bool            // the caller wants a single attempt
	Wait   context.Context // bounds the waiting of all claims
	End    func()          // ends the claims, to be called after all that uses them
}

// Open begins a call.
func (g *Group) Open(ctx context.Context, members []*engine.Lock, opts []locking.AcquireOption) (c Call, err error) {
	if g.Err != nil {
		return c, g.Err
	}
	if c.Ask, err = locking.NewAcquire(opts...); err != nil {
		return c, err
	}
	if c.Ask.MinHold != 0 && (g.Kind == "red" || len(g.Locks) < len(g.Parts)) {
		return c, errors.New("holdfast: a quorum lock does not support WithMinHold")
	}
	if ctx == nil {
		return c, backend.ErrNilContext
	}
	wait, unbound := untilOneCloses(ctx, c.Ask, members)
	if c.Claims, err = engine.NewClaims(ctx, wait, c.Ask, members...); err != nil {
		unbound()
		return c, err
	}
	claims := c.Claims
	c.Wait, c.Single = wait, c.Ask.Bounded && c.Ask.Wait == 0
	c.End = func() {
		for _, claim := range slices.Backward(claims) {
			claim.End()
		}
		unbound()
	}
	return c, nil
}

// untilOneCloses is a context that ends with ctx, with the wait, and, if the members are of several clients, with
// each of these. A claim that waits looks after its own client by itself.
func untilOneCloses(ctx context.Context, ask locking.Acquire, members []*engine.Lock) (wait context.Context, end func()) {
	wait, unbound := ctx, context.CancelFunc(func() {})
	if ask.Bounded && ask.Wait > 0 {
		wait, unbound = context.WithTimeout(wait, ask.Wait)
	}
	if !slices.ContainsFunc(members, func(m *engine.Lock) bool { return !m.SameClient(members[0]) }) {
		return wait, unbound
	}
	wait, cancel := context.WithCancelCause(wait)
	closed := func() { cancel(locking.ErrClosed) }
	var clients []*engine.Lock // a lock of each
	var stops []func() bool
	for _, m := range members {
		if !slices.ContainsFunc(clients, m.SameClient) {
			clients, stops = append(clients, m), append(stops, m.OnClose(closed))
		}
	}
	return wait, func() {
		for _, stop := range stops {
			stop()
		}
		cancel(nil)
		unbound()
	}
}

// Trace begins the span of an acquisition; the function ends it.
func (g *Group) Trace(ctx context.Context) (tracing.Acquire, func(h *Hold, lease time.Duration, err error)) {
	span := g.Tracer.AcquireGroup(ctx, g.Kind, g.Title, g.names)
	return span, func(h *Hold, lease time.Duration, err error) {
		if h == nil {
			span.End(engine.Outcome(ctx, err), "", false, lease, err)
			return
		}
		told := false
		defer func() {
			if !told { // the tracer has panicked, and nobody gets the hold
				h.End(holding.Unlocked)
			}
		}()
		span.End(tracing.Acquired, h.Owner(), h.Count() > 1, lease, nil)
		h.life.Trace(&h.mu, span.Hold(h.Owner()))
		told = true
	}
}

// names are those of all locks in it, also of those in its quorum locks.
func (g *Group) names() (names []string) {
	for _, part := range g.Parts {
		for _, m := range part.Members() {
			names = append(names, m.Name())
		}
	}
	return names
}

// Each asks all at once, and gives their answers in the order of the parts.
func Each[P, T any](parts []P, ask func(P) (T, error)) ([]T, []error) {
	answers, errs := make([]T, len(parts)), make([]error, len(parts))
	var wg sync.WaitGroup
	for i, m := range parts {
		wg.Go(func() { answers[i], errs[i] = ask(m) }) // ends within the limit of a question
	}
	wg.Wait()
	return answers, errs
}

// Possible is why a question cannot be asked.
func (g *Group) Possible(deed string) error {
	if g.Err != nil {
		return &locking.LockError{Op: deed, Name: g.Title, Err: g.Err}
	}
	return nil
}

// SameMembers tells whether two groups have the same locks.
func SameMembers(ps, qs []*engine.Lock) bool {
	return len(ps) == len(qs) && !slices.ContainsFunc(ps, func(m *engine.Lock) bool { return !slices.ContainsFunc(qs, m.Same) })
}

// Outer is the innermost hold of this group that ctx carries, or nil.
func (g *Group) Outer(ctx context.Context) *Hold {
	for _, h := range slices.Backward(Carried(ctx)) {
		if h.group.Kind == g.Kind && SameMembers(h.group.Locks, g.Locks) {
			return h
		}
	}
	return nil
}

// Reentrant is ErrLost if ctx carries a hold of this group that is lost. Its members do not tell: a
// majority of the servers may never have been asked for it, or have been released when it ended.
func (g *Group) Reentrant(ctx context.Context) error {
	if outer := g.Outer(ctx); outer != nil {
		if err := outer.Err(); errors.Is(err, locking.ErrLost) {
			return err
		}
	}
	return nil
}
