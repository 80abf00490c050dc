package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// questionLimit bounds questions and ForceUnlock, which wait for nobody.
const questionLimit = backend.ReplyTimeout

// question is questions for a single operation.
func (l *Lock) question(ctx context.Context, op func(publish string) script.Op) (script.Reply, error) {
	answers, err := l.questions(ctx, func(publish string) []script.Op { return []script.Op{op(publish)} }, true)
	if err != nil {
		return script.Reply{}, err
	}
	return answers[0], answers[0].Err
}

// questions sends operations that are no acquisitions, in one call. While certainly none was
// executed they are sent again until ctx ends or the limit has passed, and where again
// allows it, so is what may have been. Without an error each has its own answer.
func (l *Lock) questions(ctx context.Context, ops func(publish string) []script.Op, again bool) ([]script.Reply, error) {
	if err := l.enter(ctx); err != nil {
		return nil, err
	}
	e := l.engine
	defer e.Calls.Done()
	bounded, cancel := context.WithTimeout(ctx, questionLimit)
	defer cancel()

	publish, err := e.PublishMode.Resolve(bounded, e.Closed)
	var pauses backend.LazyBackOff
	var said error // before the silence, if it ends in one
	for err == nil {
		var answers []script.Reply
		if again {
			answers = e.Exec(bounded, backend.HookContext(ctx), e.Closed, ops(publish)...).Replies
		} else {
			answers = e.ExecOnce(bounded, backend.HookContext(ctx), e.Closed, true, ops(publish)...).Replies
		}
		if slices.ContainsFunc(answers, isFinal) {
			return answers, nil
		}
		answer := answers[0]
		class := backend.ClassOf(answer.Err)
		silent := errors.Is(answer.Err, backend.ErrNoReply) || class == script.Unknown
		switch {
		case !silent:
			said = answer.Err
		case said != nil:
			answer.Err = fmt.Errorf("%w; previous error: %w", answer.Err, said)
		}
		retry := class == script.NotExecuted || class == script.Unknown && again
		if !retry || !e.Sleep(bounded, pauses.Next(e.Retry), e.Closed) {
			err = answer.Err
		}
	}
	if e.Running.Err() != nil {
		return nil, locking.ErrClosed
	}
	return nil, backend.WithContextError(ctx, backend.PublicError(err))
}

// isFinal tells whether an answer is Redis's last word.
func isFinal(a script.Reply) bool {
	class := backend.ClassOf(a.Err)
	return class == script.OK || class == script.Refused
}

// Carried is the owner of this lock that ctx carries, or nil.
func OwnerFromContext(ctx context.Context, l *Lock) *holding.Owner {
	if ctx == nil {
		return nil
	}
	o, _ := ctx.Value(l.resource.ContextKey).(*holding.Owner)
	return o
}

// Question asks one thing about the lock, which is answered with two numbers. deed names it for errors.
func Query(ctx context.Context, l *Lock, deed string, op func(key string) script.Op) ([]int64, error) {
	answer, err := l.question(ctx, func(string) script.Op { return op(l.resource.Key) })
	var v []int64
	if err == nil {
		v, err = answer.Ints(2)
	}
	if err != nil {
		return nil, &locking.LockError{Op: deed, Name: l.Name(), Err: err}
	}
	return v, nil
}

// HolderOf asks who has the lock; ErrNotHeld if nobody has.
func HolderOf(ctx context.Context, l *Lock) (owner string, err error) {
	answer, err := l.question(ctx, func(string) script.Op { return l.locker.Holder(l.resource.Key) })
	if err == nil {
		owner, err = holder(answer)
	}
	if backend.IsPermissionDenied(err) {
		err = fmt.Errorf("%w; reading a lock's owner requires the ACL permission for HKEYS", err)
	}
	if err != nil {
		return "", &locking.LockError{Op: "inspect", Name: l.Name(), Err: err}
	}
	return owner, nil
}

// holder reads the answer to a driver's Holder; ErrNotHeld if nobody has the lock.
func holder(answer script.Reply) (owner string, err error) {
	v, err := answer.Ints(1)
	switch {
	case err != nil:
		return "", err
	case v[0] != holding.StatusOK:
		return "", locking.ErrNotHeld
	case len(answer.Values) > 1:
		owner, _ = answer.Values[1].(string)
	}
	return owner, nil
}

// An inspection is what Redis knows about a lock.
type inspection struct {
	held  bool
	ttl   time.Duration // negative: without an end
	count int           // holds of the owner that ctx carries
}

// inspect asks Redis about the lock, and about the owner that ctx carries. deed
// names the question for errors.
func (l *Lock) inspect(ctx context.Context, deed string) (inspection, error) {
	o, owner := OwnerFromContext(ctx, l), ""
	if o != nil && o.EndCause() == nil && o.Count() > 0 { // otherwise it holds nothing, whatever is still on its way to Redis
		owner = o.ID
	}
	v, err := Query(ctx, l, deed, func(key string) script.Op { return l.locker.Inspect(key, owner) })
	if err != nil {
		return inspection{}, err
	}
	i := inspection{held: v[0] != -2, ttl: time.Duration(v[0]) * time.Millisecond}
	if owner != "" && v[1] > 0 {
		i.count = o.Count() // Redis's own count may be off for a moment, while an undo is under way
	}
	return i, nil
}

// IsLocked tells whether anybody holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	i, err := l.inspect(ctx, "inspect")
	return i.held, err
}

// IsHeld tells whether the owner that ctx carries holds the lock.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) {
	count, err := l.HoldCount(ctx)
	return count > 0, err
}

// HoldCount tells how many holds the owner that ctx carries still owes an Unlock.
func (l *Lock) HoldCount(ctx context.Context) (int, error) {
	i, err := l.inspect(ctx, "count holds of")
	return i.count, err
}

// RemainingTTL tells how long Redis keeps the lock unless it is renewed.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	i, err := l.inspect(ctx, "inspect")
	if err != nil {
		return 0, err
	}
	if !i.held {
		return 0, &locking.LockError{Op: "inspect", Name: l.Name(), Err: locking.ErrNotHeld}
	}
	return max(i.ttl, 0), nil
}
