package holdfast

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/engine"
)

// OwnerOf asks Redis who holds a lock, and tells it as Hold.Owner does: "<client id>:<number>". Of a Java process
// it is Redisson's id and thread. With WithClientID the owner says which process it is. A lock that WithMinHold
// keeps, or that was given away, still shows the client that had it.
//
// ErrNotHeld if the lock is free. OwnerOf needs a right that the smallest ACL lacks (docs/security.md); without it
// the error says so. lock is an RLock, a FairLock, a FencedLock or a side of a ReadWriteLock; any other is an error.
func OwnerOf(ctx context.Context, lock Lock) (owner string, err error) {
	l, err := single("inspect", lock)
	if err != nil {
		return "", err
	}
	return engine.HolderOf(ctx, l)
}

// ForceUnlockOwner is ForceUnlock for one owner only: it frees the lock if that owner still has it, however often
// it has re-entered, wakes the waiters and tells whether it did. Any process may call it. It is sent once. The
// holder learns of it as of a ForceUnlock. lock is an RLock, a FairLock, a FencedLock or a side of a ReadWriteLock; any other is an error.
//
// An owner is no more than its text says: callers of one client that hand a plain lock over have the same one, one
// after the other, and a thread of Redisson has the same one each time.
func ForceUnlockOwner(ctx context.Context, lock Lock, owner string) (bool, error) {
	l, err := single("force-unlock", lock)
	if err != nil {
		return false, err
	}
	return engine.ForceUnlockOwner(ctx, l, owner)
}

// single is the one lock that a Lock is. What is several, or of another library, has no owner to speak of.
func single(deed string, lock Lock) (*engine.Lock, error) {
	if lock == nil {
		return nil, fmt.Errorf("%s: holdfast: the lock is nil", deed)
	}
	l := engine.Single(lock)
	if l == nil {
		return nil, fmt.Errorf("%s: holdfast: a %T is not supported; use an RLock, a FairLock or a FencedLock", deed, lock)
	}
	return l, nil
}
