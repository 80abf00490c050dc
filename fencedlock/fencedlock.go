package fencedlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// Lock is the fenced lock that [github.com/holdfast-go/holdfast.Client.FencedLock]
// returns. It implements [locking.Lock], and adds [Lock.Token] and [Lock.LastToken]. It
// is safe for concurrent use. Calls on a nil or zero Lock return an error.
type Lock struct{ single *engine.Lock }

var _ locking.Lock = (*Lock)(nil)

// New is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.FencedLock]. It returns the lock with the
// given name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a fenced lock",
		[]string{"WithPolling", "WithRenewedLease", "WithoutReentry", "WithTokenRetention", "WithValue"}, opts...)
	return &Lock{e.NewLock(driver{retention: script.Milliseconds(options.TokenRetention)}.traits(), name, key, options)}
}

// Single is not for applications. It returns the underlying lock, or nil for a nil or
// zero Lock, so that l can be a member of a multi lock.
func (l *Lock) Single() *rlock.Lock {
	if l == nil {
		return nil
	}
	return (*rlock.Lock)(l.single)
}

// inner returns the underlying engine lock. For a nil or zero Lock, it returns one
// without a client, whose calls return an error instead of panicking.
func (l *Lock) inner() *engine.Lock {
	if l != nil && l.single != nil {
		return l.single
	}
	return New(nil, "", "").single
}

// Lock blocks until the lock is acquired or ctx is done. By default, it waits without a
// time limit and the watchdog renews the hold until Unlock. Pass the hold's context to
// [Lock.Token] to get the fencing token.
//
// It returns ErrNotAcquired if the wait expires while another owner holds the lock, and
// ErrUnavailable if Redis does not reply. See [locking.Lock] for reentrancy and the other
// errors.
func (l *Lock) Lock(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	return l.inner().Lock(ctx, opts...)
}

// TryLock is like [Lock.Lock] with WithWait(wait) and WithLease(lease). A wait of 0 makes
// a single attempt, and a lease of 0 lets the watchdog renew the hold.
func (l *Lock) TryLock(ctx context.Context, wait, lease time.Duration) (locking.Hold, error) {
	return l.inner().TryLock(ctx, wait, lease)
}

// Do acquires the lock, calls fn with the hold's context, and unlocks, even if fn panics.
// fn can pass its context to [Lock.Token]. Do returns the error of [Lock.Lock], or else
// the error of fn, joined with ErrLost if the hold was lost. See [locking.Lock].
//
// A write that ctx interrupts can take effect after the release. [locking.Lock.Do]
// explains how to avoid that.
func (l *Lock) Do(ctx context.Context, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	return l.inner().Do(ctx, fn, opts...)
}

// ForceUnlock frees the lock regardless of its owner, and reports whether it was held.
// The stored token is kept.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) { return l.inner().ForceUnlock(ctx) }

// IsLocked reports whether any owner holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) { return l.inner().IsLocked(ctx) }

// IsHeld reports whether the owner that ctx carries holds the lock. It returns false if
// ctx is not derived from a hold's context.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) { return l.inner().IsHeld(ctx) }

// HoldCount returns the number of open holds of the owner that ctx carries, or 0 if ctx
// carries none.
func (l *Lock) HoldCount(ctx context.Context) (int, error) { return l.inner().HoldCount(ctx) }

// RemainingTTL returns how long Redis keeps the lock without a renewal. It returns
// ErrNotHeld if the lock is free.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	return l.inner().RemainingTTL(ctx)
}

// Name returns the name that the lock was created with.
func (l *Lock) Name() string { return l.inner().Name() }

// Token returns the fencing token of this lock's hold in ctx. ctx must be derived from
// Hold.Context or from the context that Do passes to its function. The context that was
// passed to Lock does not carry the new hold. If ok is false, there is no token and the
// caller must not write to the resource.
//
// Token does not contact Redis, and every Lock with the same client and name returns the
// same result. It still returns the token after the hold has ended, so that the resource
// can reject a late write. Reentrant holds share the token of the outermost hold. If that
// is the hold of an RLock or FairLock with the same name, there is no token.
func (l *Lock) Token(ctx context.Context) (token int64, ok bool) {
	if o := engine.OwnerFromContext(ctx, l.inner()); o != nil {
		token = o.FencingToken
	}
	return token, token != 0
}

// LastToken returns the latest token that Redis issued to any owner, or 0 if none is
// stored. It is for monitoring only. Use [Lock.Token] for writes.
//
// It waits for Redis until ctx is done, but at most 3 seconds, and returns ErrUnavailable
// if there is no reply.
func (l *Lock) LastToken(ctx context.Context) (int64, error) {
	return engine.LastToken(ctx, l.inner(), func(key string) script.Op { return op(lastToken, key) })
}

// Token returns the fencing token that ctx carries, for code that writes to a protected
// resource and has no access to the lock. ok is false unless ctx carries a hold of
// exactly one fenced lock. [github.com/holdfast-go/holdfast.FencingToken] is the same
// function.
func Token(ctx context.Context) (token int64, ok bool) {
	owners := holding.FencedOwners(ctx)
	if len(owners) != 1 {
		return 0, false
	}
	return owners[0].FencingToken, true
}
