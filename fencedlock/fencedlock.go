package fencedlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// Lock is a plain lock that gives each hold a fencing token. It has all methods of a Lock, and is one. All its methods may be
// called at once.
type Lock struct{ single *engine.Lock }

var _ locking.Lock = (*Lock)(nil)

// New makes the lock of that name, which Redis knows as key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a fenced lock", []string{"WithPolling", "WithRenewedLease", "WithoutReentry", "WithTokenRetention"}, opts...)
	return &Lock{e.NewLock(driver{retention: script.Milliseconds(options.TokenRetention)}, name, key, options)}
}

// Single is the lock as others know it that may have it as a member.
func (l *Lock) Single() *engine.Lock {
	if l == nil {
		return nil
	}
	return l.single
}

// of is the lock within. One that nobody has made has no client, and its calls say so.
func (l *Lock) of() *engine.Lock {
	if single := l.Single(); single != nil {
		return single
	}
	return New(nil, "", "").single
}

// Lock waits until the lock is acquired or ctx ends.
func (l *Lock) Lock(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	return l.of().Lock(ctx, opts...)
}

// TryLock waits at most that long for another owner; 0 is one attempt.
func (l *Lock) TryLock(ctx context.Context, wait, lease time.Duration) (locking.Hold, error) {
	return l.of().TryLock(ctx, wait, lease)
}

// Do acquires the lock, runs fn with the hold's context and releases it.
func (l *Lock) Do(ctx context.Context, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	return l.of().Do(ctx, fn, opts...)
}

// ForceUnlock frees the lock, whoever has it, and tells whether anybody had. The last token stays.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) { return l.of().ForceUnlock(ctx) }

// IsLocked tells whether anybody has the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) { return l.of().IsLocked(ctx) }

// IsHeld tells whether the hold has it that ctx belongs to.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) { return l.of().IsHeld(ctx) }

// HoldCount tells how often that hold's owner has it.
func (l *Lock) HoldCount(ctx context.Context) (int, error) { return l.of().HoldCount(ctx) }

// RemainingTTL tells how long Redis keeps the lock without a renewal.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	return l.of().RemainingTTL(ctx)
}

// Name is the name that the lock was made with.
func (l *Lock) Name() string { return l.of().Name() }

// Token tells the fencing token of the hold of this lock that ctx carries: a context of Hold.Context
// or of Do, not the one that Lock was called with. ok is false if it carries none; do not write then.
// It asks nobody, and any FencedLock of the same client and name tells the same. The token stays that
// of the hold after its end too, for a late write has to show it. Re-entered holds have the token of
// the first. One that has re-entered an RLock's or a FairLock's hold of that name has none.
func (l *Lock) Token(ctx context.Context) (token int64, ok bool) {
	if o := engine.OwnerFromContext(ctx, l.of()); o != nil {
		token = o.Token()
	}
	return token, token != 0
}

// LastToken asks Redis for the token that was given last, to whomever; 0 if none was. It is for
// looking at, not for writing with: that is Token.
func (l *Lock) LastToken(ctx context.Context) (int64, error) {
	return engine.LastToken(ctx, l.of(), func(key string) script.Op { return op(last, key) })
}

// Token tells the fencing token that ctx carries, for code that writes to a guarded resource
// and does not know the lock. ok is false if ctx carries a hold of no fenced lock, and also
// if it carries holds of several.
func Token(ctx context.Context) (token int64, ok bool) {
	owners := holding.FencedOwners(ctx)
	if len(owners) != 1 {
		return 0, false
	}
	return owners[0].Token(), true
}
