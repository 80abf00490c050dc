package fairlock

import (
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// Lock is the fair lock that [github.com/holdfast-go/holdfast.Client.FairLock] returns.
// It is granted in FIFO order across all processes. It is safe for concurrent use.
//
// It has the same type as a plain lock, with these methods:
//
//   - [rlock.Lock.Do] acquires the lock, runs a function and releases the lock.
//   - [rlock.Lock.Lock] waits in the queue for the lock and returns a hold.
//   - [rlock.Lock.TryLock] is Lock with a maximum wait and a lease.
//   - [rlock.Lock.ForceUnlock] releases the lock regardless of its owner.
//   - [rlock.Lock.IsLocked] reports whether any owner holds the lock.
//   - [rlock.Lock.IsHeld] reports whether the owner in a context holds the lock.
//   - [rlock.Lock.HoldCount] returns that owner's number of open holds.
//   - [rlock.Lock.RemainingTTL] returns the time until the lock expires.
//   - [rlock.Lock.Name] returns the lock's name.
type Lock = rlock.Lock

// New is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.FairLock]. It returns the lock with the given
// name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a fair lock",
		[]string{"WithWaiterLease", "WithRenewedLease", "WithoutReentry", "WithValue"}, opts...)
	return (*Lock)(e.NewLock(traits, name, key, options))
}
