package holdfast

import (
	"context"
	"errors"
	"iter"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/lockvalue"
	"github.com/holdfast-go/holdfast/internal/observe"
	"github.com/holdfast-go/holdfast/locking"
)

// A Holder is the owner that holds a lock, with the value that it acquired the lock with
// (see [WithValue]).
type Holder struct {
	Owner string // as returned by OwnerOf; empty if the lock is free
	Value string // empty for a holder without one, such as Java
}

// HolderOf returns the current holder of lock, or [ErrNotHeld] if the lock is free. The
// result may be stale by the time it is used, and gives no right to the lock.
//
// lock must be an RLock, a FairLock, a FencedLock or a write lock, and does not need
// [WithValue] itself. A write lock is free while there is no writer, even if there are
// readers. HolderOf requires the ACL permission for HKEYS, and may return [ErrUnavailable]
// while the lock's slot migrates.
func HolderOf(ctx context.Context, lock Lock) (Holder, error) {
	l, err := exclusiveLock("look at", lock)
	if err != nil {
		return Holder{}, err
	}
	holder, err := engine.HolderOf(ctx, l)
	return Holder(holder), err
}

// Observe returns an iterator over the holders of lock. It yields the current state and
// then each change, with a zero Holder for a free lock. It skips states that end before it
// reads them or while the loop's body runs. lock must be one that [HolderOf] supports.
//
// An observation can be stale, and gives no right to the lock: only a [Hold] does. Observe
// normally sees a change this soon:
//
//   - A release, or an acquire with a value, within a few round trips.
//   - An expiry when the lease ends.
//   - Any other change, such as an acquire without a value, within 5 seconds. That includes
//     the releases that are not published: those of a fair lock by Java or an older version,
//     those of Java's spin lock, and Java's downgrade of a write lock.
//   - A change of a lock that causes over 100 notifications a second within 25 ms.
//
// While Redis is unavailable or the lock's slot migrates, Observe logs a warning and keeps
// trying, and the last state may be stale for that long. Once it has yielded a state, it
// does the same if Redis refuses a read, as [Lead] does, so it survives the rotation of a
// password. It yields an error, as its last element, only after [Client.Close], for an
// invalid lock, or if Redis refuses the read of its first state, for example because of an
// ACL. When ctx is done, the iteration ends without an error.
//
// The observers of one lock in a client share their requests, and are not waiters. A
// client that observes any lock has one more pub/sub connection to its server. With
// [WithPolling], Observe does not subscribe. It reads at the policy's intervals, which
// restart after each change, and at least every 5 seconds.
func Observe(ctx context.Context, lock Lock) iter.Seq2[Holder, error] {
	return func(yield func(Holder, error) bool) {
		l, err := exclusiveLock("observe", lock)
		if err != nil {
			yield(Holder{}, err)
			return
		}
		err = observe.Run(ctx, l, func(holder lockvalue.Holder) bool { return yield(Holder(holder), nil) })
		if err != nil {
			yield(Holder{}, &locking.LockError{Op: "observe", Name: l.Name(), Err: err})
		}
	}
}

var errSeveralHolders = errors.New("holdfast: a read lock has no single holder; use the write lock")

// exclusiveLock is like singleLock, but also fails for a read lock.
func exclusiveLock(op string, lock Lock) (*engine.Lock, error) {
	l, err := singleLock(op, lock)
	if err == nil && group.IsShared(l) {
		return nil, &locking.LockError{Op: op, Name: l.Name(), Err: errSeveralHolders}
	}
	return l, err
}
