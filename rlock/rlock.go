package rlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/locking"
)

// Lock is the plain reentrant lock that [github.com/holdfast-go/holdfast.Client.RLock]
// returns. Fair locks and both sides of a read/write lock have this type too.
//
// A Lock implements [locking.Lock]. It is stateless, cheap to create, and safe for
// concurrent use. The zero value is not usable.
type Lock engine.Lock

// inner returns l as the engine's type. Lock is not an alias of that type, because the
// reference would then omit its methods.
func (l *Lock) inner() *engine.Lock { return (*engine.Lock)(l) }

var _ locking.Lock = (*Lock)(nil)

// New is not for applications. They call [github.com/holdfast-go/holdfast.Client.RLock].
// It returns the lock with the given name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a plain lock",
		[]string{"WithPolling", "WithRenewedLease", "WithoutReentry", "WithValue"}, opts...)
	return (*Lock)(e.NewLock(traits, name, key, options))
}

// Lock waits until it acquires the lock or ctx is done. Unless [locking.WithLease] is
// given, the watchdog renews the lock until the hold is unlocked. ctx limits only the
// wait: canceling it later does not release the lock. If ctx carries a hold of this lock
// (see [locking.Hold.Context]), Lock reenters.
//
// After an error, the caller holds nothing. The error wraps [locking.ErrNotAcquired] if
// the wait expired while another owner held the lock, and [locking.ErrUnavailable] if
// Redis did not reply. [locking.Lock.Lock] lists the other errors.
func (l *Lock) Lock(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	return l.inner().Lock(ctx, opts...)
}

// TryLock is [Lock.Lock] with WithWait(wait) and WithLease(lease). It returns
// [locking.ErrNotAcquired] if the lock stays busy.
//
// A wait shorter than 1 ms makes a single attempt. A lease of 0 lets the watchdog renew
// the lock, and any other lease must be at least 1 ms. Neither may exceed ten years.
func (l *Lock) TryLock(ctx context.Context, wait, lease time.Duration) (locking.Hold, error) {
	return l.inner().Lock(ctx, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires the lock, calls fn with the hold's context and releases the lock, even if
// fn panics. That context is canceled if the lock is lost.
//
// Do returns the error of [Lock.Lock], or else the result of fn, joined with
// [locking.ErrLost] if the hold was lost. If only the release fails, the client logs that
// and retries it in the background.
//
// A write that ctx interrupts can take effect after the release. [locking.Lock.Do]
// explains how to avoid that.
func (l *Lock) Do(ctx context.Context, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	// Forwarding to the engine's Do would add a frame to every waiter's stack, and to
	// every search for a call site.
	if fn == nil {
		return engine.NilFuncError(l.Name())
	}
	h, err := l.inner().Lock(ctx, opts...)
	if err != nil {
		return err
	}
	return engine.RunAndUnlock(ctx, h, fn)
}

// ForceUnlock releases the lock regardless of its owner, wakes the waiters, and reports
// whether the lock was held. The command is executed at most once.
// [locking.Lock.ForceUnlock] describes when the holder detects the loss.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) { return l.inner().ForceUnlock(ctx) }

// IsLocked reports whether any owner holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) { return l.inner().IsLocked(ctx) }

// IsHeld reports whether the owner that ctx carries (see [locking.Hold.Context]) holds
// the lock. It returns false if ctx carries no owner.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) { return l.inner().IsHeld(ctx) }

// HoldCount returns the number of holds that the owner in ctx has yet to unlock. It
// returns 0 if ctx carries no owner or the owner no longer holds the lock.
func (l *Lock) HoldCount(ctx context.Context) (int, error) { return l.inner().HoldCount(ctx) }

// RemainingTTL returns the time until the lock expires unless it is renewed, regardless
// of its owner. It returns [locking.ErrNotHeld] if the lock is free.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	return l.inner().RemainingTTL(ctx)
}

// Name returns the name that the lock was created with. A name mapper changes only the
// key in Redis.
func (l *Lock) Name() string { return l.inner().Name() }
