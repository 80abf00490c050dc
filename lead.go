package holdfast

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// betweenTerms is how long Lead waits before it stands again.
const betweenTerms = time.Second

// Lead runs fn whenever this process has the lock, again and again until ctx ends. Of many processes that call it
// one leads; when that one dies, another one follows once the lease is over: see WithRenewedLease. After fn has
// returned, with an error or not, the lock is released, and Lead waits a second before it stands again. To lead no
// more, end ctx. Any Lock will do.
//
// fn's context ends with ctx and when the lock is lost. What is to be finished at a shutdown runs with
// hold.Context(context.WithoutCancel(ctx)), which ends only when the lock is lost; Lead keeps the lock until fn
// has returned.
//
// Lead returns nil once ctx has ended and fn has returned. What can never succeed is returned at once: ErrClosed,
// ErrInvalidName, ErrInvalidDuration, ErrDeadlock, ErrLost (ctx carries a hold of the lock that was lost), an option
// that the lock cannot honour. All else that fn and Redis say is logged, as WithLogger says, and Lead goes on. That
// ctx has ended is no error: fn may return it.
func Lead(ctx context.Context, lock Lock, fn func(ctx context.Context, hold Hold) error) error {
	switch {
	case ctx == nil:
		return backend.ErrNilContext
	case lock == nil:
		return errors.New("lead: holdfast: the lock is nil")
	case fn == nil:
		return engine.NilFuncError(lock.Name())
	}
	for ctx.Err() == nil {
		hold, err := lock.Lock(ctx)
		if err == nil {
			err = engine.RunAndUnlock(ctx, hold, func(held context.Context) error {
				err := fn(held, hold)
				if saysOnlyTheEnd(ctx, err) {
					return nil
				}
				return err
			})
		} else if ctx.Err() == nil && isHopeless(lock, err) {
			return err
		}
		if err != nil && (hold != nil || ctx.Err() == nil) {
			group.Log(lock, "leader election or leader function failed", "lock", lock.Name(), "error", err)
		}
		rest := time.NewTimer(betweenTerms)
		select {
		case <-rest.C:
		case <-ctx.Done():
			rest.Stop()
		}
	}
	return nil
}

// saysOnlyTheEnd tells whether all that err says is that ctx has ended.
func saysOnlyTheEnd(ctx context.Context, err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(part error) bool { return !saysOnlyTheEnd(ctx, part) })
	}
	return errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))
}

// isHopeless tells whether no later call of the lock can succeed either.
func isHopeless(lock Lock, err error) bool {
	for _, never := range []error{ErrClosed, ErrInvalidName, ErrInvalidDuration, ErrDeadlock, ErrLost, group.Impossible(lock)} {
		if never != nil && errors.Is(err, never) {
			return true
		}
	}
	return false
}
