package holdfast

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/engine"
)

// OwnerOf returns the current owner of lock in the format of [locking.Hold.Owner],
// "<client id>:<number>". For a Java holder, these are Redisson's client ID and thread
// ID. Use [WithClientID] to make owners identify a process. During a minimum hold time
// ([WithMinHold]) or a transfer ([GiveAway]), the owner still names the client that held
// the lock.
//
// lock must be an RLock, a FairLock, a FencedLock or one side of a ReadWriteLock. If
// there are several readers, OwnerOf returns one of them.
//
// OwnerOf returns [ErrNotHeld] if the lock is free. It requires the ACL permission for
// HKEYS, which the minimal ACL in docs/security.md does not grant.
func OwnerOf(ctx context.Context, lock Lock) (owner string, err error) {
	l, err := singleLock("look at", lock)
	if err != nil {
		return "", err
	}
	return engine.OwnerOf(ctx, l)
}

// ForceUnlockOwner releases lock if owner still holds it, regardless of the hold count,
// and wakes the waiters. It reports whether it released the lock. Any process may call
// it. The command is executed at most once, and the holder detects the loss as it does
// after [locking.Lock.ForceUnlock].
//
// lock must be an RLock, a FairLock, a FencedLock or one side of a ReadWriteLock.
//
// An owner does not always identify a single hold. Callers of one client that hand off a
// plain lock locally use the same owner in turn, and a Redisson thread uses the same
// owner for every acquisition.
func ForceUnlockOwner(ctx context.Context, lock Lock, owner string) (bool, error) {
	l, err := singleLock("force-unlock", lock)
	if err != nil {
		return false, err
	}
	return engine.ForceUnlockOwner(ctx, l, owner)
}

// singleLock returns the engine lock behind lock. It fails for multi locks, quorum locks
// and foreign implementations, which have no single owner. op names the operation in the
// error.
func singleLock(op string, lock Lock) (*engine.Lock, error) {
	if lock == nil {
		return nil, fmt.Errorf("%s: holdfast: the lock is nil", op)
	}
	l := engine.Single(lock)
	if l == nil {
		return nil, fmt.Errorf("%s: holdfast: a %T is not supported; use an RLock, a FairLock or a FencedLock", op, lock)
	}
	return l, nil
}
