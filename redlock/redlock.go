package redlock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// Lock is a quorum lock: held if a majority of its members, each on a server of its own, is.
// All its methods may be called at once.
type Lock struct {
	door
	group *group.Group
}

type door = group.Base // embedded, and not exported

var _ group.Part = (*Lock)(nil)

// New makes a quorum lock; nil traces nothing. What is not possible is told by its first call.
func New(tracer *tracing.Tracer, locks ...locking.Lock) *Lock {
	members, err := checked(locks)
	l := &Lock{group: &group.Group{Kind: "red", Locks: members, Err: err, Tracer: tracer}}
	for _, m := range members {
		l.group.Parts = append(l.group.Parts, m)
	}
	l.group.Title = group.TitleOf("red", l.group.Parts, locks)
	l.group.Acquire = l.acquire
	l.door = l.group.Base()
	return l
}

// Group is for multi locks, of which this may be a member.
func (l *Lock) Group() *group.Group {
	if l == nil {
		return nil
	}
	return l.group
}

// Members are the locks that it is made of.
func (l *Lock) Members() []*engine.Lock { return l.group.Locks }

func (l *Lock) acquire(ctx context.Context, opts []locking.AcquireOption) (*group.Hold, error) {
	call, err := l.group.NewCall(ctx, l.group.Locks, opts)
	if err != nil {
		return nil, err
	}
	a := quorum.NewAcquisition(ctx, l.group, call, call.Claims)
	defer a.Unref()
	a.ReturnEarly = !slices.ContainsFunc(call.Claims, (*engine.Claim).MayBlock)
	span, end := l.group.Trace(ctx)
	a.Span = span
	for _, c := range call.Claims {
		c.Trace(span)
	}
	h, err := a.Run(call.Claims[0].NewRetryState(l.Name()))
	if h != nil {
		a.StartKeeper(h)
	}
	end(h, a.Lease, err)
	return h, err
}

func (l *Lock) majority() int { return quorum.Majority(len(l.group.Locks)) }

// ForceUnlock frees all members that answer from those who have them, and tells whether any was held. It fails
// unless a majority answers, and does not wait for a minority that is silent for half a second.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) {
	holders, err := l.HoldersOf(ctx)
	if err != nil {
		return false, err
	}
	freed, err := l.ForceFrom(ctx, holders)
	for _, held := range holders {
		engine.PublishForceUnlock(held...)
	}
	return freed, err
}

// HoldersOf asks who has the members, see engine.HoldersOf. Those that have told are in the map.
func (l *Lock) HoldersOf(ctx context.Context) (map[*engine.Lock][]engine.ForceTarget, error) {
	type told struct {
		member *engine.Lock
		by     []engine.ForceTarget
	}
	all, err := poll(l, "force-unlock", func(m *engine.Lock) (told, error) {
		by, err := engine.HoldersOf(ctx, m)
		return told{m, by}, err
	}, func(told) bool { return true })
	holders := map[*engine.Lock][]engine.ForceTarget{}
	for _, t := range all {
		holders[t.member] = t.by
	}
	return holders, err
}

// ForceFrom frees the members from those who had them then, and leaves out those that have not told.
func (l *Lock) ForceFrom(ctx context.Context, holders map[*engine.Lock][]engine.ForceTarget) (bool, error) {
	freed, err := poll(l, "force-unlock", func(m *engine.Lock) (bool, error) {
		held, told := holders[m]
		if !told {
			return false, backend.ErrNoReply
		}
		freed, errs := engine.ForceUnlock(ctx, held...)
		return slices.Contains(freed, true), errors.Join(errs...)
	}, func(bool) bool { return true })
	return slices.Contains(freed, true), err
}

// IsLocked tells whether a majority of the members is locked, by whomever.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	locked, err := poll(l, "inspect", func(m *engine.Lock) (bool, error) { return m.IsLocked(ctx) }, yes)
	n := 0
	for _, is := range locked {
		if is {
			n++
		}
	}
	return n >= l.majority(), err
}

// IsHeld tells whether ctx carries owners that hold a majority.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount tells the hold count that a majority of the members reaches.
func (l *Lock) HoldCount(ctx context.Context) (int, error) {
	counts, err := poll(l, "count holds of", func(m *engine.Lock) (int, error) { return m.HoldCount(ctx) }, func(n int) bool { return n > 0 })
	return group.NthLargest(counts, l.majority()), err
}

// RemainingTTL tells the time that a majority of the members reaches; ErrNotHeld if no
// majority is locked.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	ttls, err := poll(l, "inspect", func(m *engine.Lock) (time.Duration, error) {
		ttl, err := m.RemainingTTL(ctx)
		if errors.Is(err, locking.ErrNotHeld) {
			return -1, nil
		}
		return ttl, err
	}, func(ttl time.Duration) bool { return ttl >= 0 })
	if err != nil {
		return 0, err
	}
	ttls = slices.DeleteFunc(ttls, func(d time.Duration) bool { return d < 0 })
	if len(ttls) < l.majority() {
		return 0, &locking.LockError{Op: "inspect", Name: l.Name(), Err: locking.ErrNotHeld}
	}
	return group.NthLargest(ttls, l.majority()), nil
}

func yes(answer bool) bool { return answer }

// poll asks all members, and wants the same of a majority: that they are locked, or that they are not. For the others it waits no longer
// than a try does, and for those that were silent the last time not at all.
func poll[T any](l *Lock, deed string, question func(*engine.Lock) (T, error), locked func(T) bool) ([]T, error) {
	if err := l.group.CheckConfig(deed); err != nil {
		return nil, err
	}
	members := l.group.Locks
	type reply struct {
		from   int
		answer T
		err    error
	}
	replies := make(chan reply, len(members))
	awaited := map[int]bool{}
	for i, m := range members {
		if !m.Server().IsUnresponsive() {
			awaited[i] = true
		}
		go func() { // ends within the limit of a question
			answer, err := question(m)
			if err == nil {
				m.Server().SetUnresponsive(false)
			}
			replies <- reply{i, answer, err}
		}()
	}
	patience := time.NewTimer(quorum.MaxRoundTimeout)
	defer patience.Stop()
	var answers []T
	locks := 0 // of the answers
	errs := make([]error, len(members))
	impatient := false
	for left := len(members); left > 0; {
		if max(locks, len(answers)-locks) >= l.majority() && (len(awaited) == 0 || impatient) {
			for i := range awaited {
				members[i].Server().SetUnresponsive(true)
			}
			return answers, nil
		}
		select {
		case r := <-replies:
			left--
			delete(awaited, r.from)
			if errs[r.from] = members[r.from].MemberError(r.err); r.err == nil {
				answers = append(answers, r.answer)
				if locked(r.answer) {
					locks++
				}
			}
		case <-patience.C:
			impatient = true
		}
	}
	if len(answers) < l.majority() {
		return nil, &locking.LockError{Op: deed, Name: l.Name(), Err: backend.JoinMemberErrors(errs, len(errs)-l.majority())}
	}
	return answers, nil
}
