package rwlock

import (
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// Lock is the read/write lock that [github.com/holdfast-go/holdfast.Client.ReadWriteLock]
// returns. Any number of owners can hold [Lock.ReadLock] concurrently, or one owner can
// hold [Lock.WriteLock].
//
// A Lock is stateless, cheap to create, and safe for concurrent use. Calls on either side
// of a nil or zero Lock return an error.
type Lock struct {
	name        string
	read, write *rlock.Lock
}

// New is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.ReadWriteLock]. It returns the lock with the
// given name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a read/write lock",
		[]string{"WithPolling", "WithRenewedLease", "WithoutReentry", "WithValue"}, opts...)
	readOptions := options
	readOptions.Value = "" // only a writer is the lock's single holder
	read, write := e.NewLock(readTraits, name, key, readOptions), e.NewLock(writeTraits, name, key, options)
	return &Lock{name, (*rlock.Lock)(read), (*rlock.Lock)(write)}
}

// orInvalid returns l. For a nil or zero Lock, it returns one without a client, whose
// calls return an error instead of panicking.
func (l *Lock) orInvalid() *Lock {
	if l == nil || l.read == nil {
		return New(nil, "", "")
	}
	return l
}

// Name returns the name that the lock was created with. Both sides have this name.
func (l *Lock) Name() string { return l.orInvalid().name }

// ReadLock returns the shared side of the lock, without contacting Redis. See
// [rlock.Lock] for its methods, defaults and errors. It counts as locked while any
// reader holds it. Its ForceUnlock removes all readers, and does nothing while the write
// lock is held.
//
// With the context of a write hold, the read lock is acquired without waiting. To
// downgrade without letting another writer in, acquire the read lock that way and then
// unlock the write hold. That cancels the write hold's contexts and all contexts derived
// from them. Continue with the read hold's Context, and pass it the ctx from before the
// write.
//
// A call that may wait yields to waiting holdfast writers; see the package documentation.
// A single attempt (a wait of 0) and a reentrant acquire do not yield.
func (l *Lock) ReadLock() locking.Lock { return l.orInvalid().read }

// WriteLock returns the exclusive side of the lock, without contacting Redis. See
// [rlock.Lock] for its methods, defaults and errors. The Owner of a write hold ends in
// ":write", as it does in Redis.
//
// Acquiring it with the context of a read hold returns ErrDeadlock immediately, unless
// the context also carries a write hold. If a reader acquires it with any other context,
// the deadlock is not detected and the call waits for the caller's own read hold.
func (l *Lock) WriteLock() locking.Lock { return l.orInvalid().write }
