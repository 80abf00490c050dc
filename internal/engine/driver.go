package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// Traits is the complete description of a type of lock or synchronizer. Each type states
// it once and never modifies it. It is a value rather than a set of methods, so that a
// type which reuses another type's driver inherits none of its traits.
//
// A synchronizer without holds, such as a latch, sets only Kind and Check.
type Traits struct {
	// Kind names the type in errors, telemetry and the findings of Check.
	Kind string
	// Check lists the steps with which Client.Check tests the type.
	Check func(c *Checker)

	Driver Driver
	// Sharing is how many owners may hold the lock at the same time.
	Sharing holding.Sharing
	// Side distinguishes owners of one key that neither reenter each other's holds nor
	// share a local wait queue, such as readers and writers.
	Side waitline.Side
	// Weight is the number of permits per hold of a semaphore.
	Weight int
	// Size is the configured number of permits of a semaphore, or 0. Redis may have another.
	Size int
	// ReleasedByID means that any process may release single permits of a hold.
	ReleasedByID bool

	// Each of the remaining fields is nil if the type lacks the feature.

	// OwnerID converts a new owner's ID to the form in which Redis stores it.
	OwnerID func(id string) string
	// Lock provides the queries and ForceUnlock of a [locking.Lock].
	Lock LockDriver
	// FairQueue makes callers wait in a FIFO queue in Redis.
	FairQueue FairQueueDriver
	// ReadWrite makes the type one side of a read/write lock.
	ReadWrite *ReadWriteSide
	// PassOn supports the lock delay, so every exclusive lock needs it. Except for a
	// read/write lock, it also supports GiveAway and WithMinHold.
	PassOn holding.PassOnFunc
	// Find detects a release that a failover has lost. A type needs it if a release also
	// removes lasting state of an owner that does not hold the lock, which Renew ignores.
	Find holding.FindFunc
	// TakeUp moves the lock from the transfer ID id to owner. The reply is {1, count}, or
	// {-1, 0} if id does not hold the lock. The script notifies waiters, because the
	// lease may have become shorter.
	TakeUp func(key, id, owner string, lease time.Duration, publish string) script.Op
}

// A Driver is a [holding.Driver] that can also decode the replies to its acquires.
type Driver interface {
	holding.Driver

	// DecodeAcquire decodes the reply to Acquire, AcquireInitial or TakeUp for an owner
	// that did not hold the lock. It returns the reply's error, if any. It may log, but
	// must not panic, because the owner is settled only afterwards.
	DecodeAcquire(reply script.Reply) (AcquireReply, error)
}

// A LockDriver is a Driver that supports every method of [locking.Lock].
type LockDriver interface {
	Driver

	// Force releases the lock regardless of its owner. It replies like Release, or with
	// {0, 0} if the lock was not held.
	Force(key, publish string) script.Op

	// ForceOwner releases the lock if owner holds it. It replies like Release.
	ForceOwner(key, owner, publish string) script.Op

	// Inspect replies with {TTL in ms, hold count of owner}. The TTL is -2 if the lock is
	// not held.
	Inspect(key, owner string) script.Op

	// Holder replies with {1, owner}, or with {0, 0} if the lock is free.
	Holder(key string) script.Op

	// Other fails with WRONGTYPE if the key stores something other than a lock.
	Other(key string) script.Op
}

// A ReadWriteSide describes one side (read or write) of a lock. Acquiring it depends on
// whether the caller holds the opposite side.
type ReadWriteSide struct {
	Opposite waitline.Side

	// AcquireInitial replaces Acquire for an owner that does not hold the lock yet.
	AcquireInitial func(key, owner string, lease time.Duration, c CallInfo) script.Op

	// CanHoldBoth means that a holder of the opposite side may also acquire this side. If
	// it is false, such a call would wait for itself and fails with ErrDeadlock.
	CanHoldBoth bool

	// MarksWaiters means that a caller that waits for this side stores a marker in Redis.
	// A Release down to 0 removes the marker.
	MarksWaiters bool
}

// CallInfo describes the Lock call on whose behalf AcquireInitial runs.
type CallInfo struct {
	// OppositeOwner is the ID of the owner in the caller's context that holds the
	// opposite side, or empty.
	OppositeOwner string
	// Waits is true if the caller waits when the lock is busy.
	Waits bool
	// Waited is how long the call has waited so far.
	Waited time.Duration
	// Queued is true if a refusal is sure to leave the caller with an entry in the advisory queue.
	Queued bool
}

// A FairQueueDriver is a Driver whose waiters form a FIFO queue in Redis. A Release
// down to 0 also removes the owner from the queue.
type FairQueueDriver interface {
	Driver
	// AcquireOrEnqueue acquires the lock for an owner that does not hold it yet, or
	// creates or renews the owner's queue entry.
	//
	// The script's Rollback variant notifies the next waiter, because the owner itself
	// may have been the head of the queue.
	AcquireOrEnqueue(key, owner string, lease time.Duration, p QueueEntry, publish string) script.Op
	// DecodeQueueReply decodes the reply to AcquireOrEnqueue. Its status is StatusNotHeld
	// if there was no entry to renew, or if a late waiter has left the queue.
	DecodeQueueReply(reply script.Reply) (AcquireReply, error)
}

// A QueueEntry specifies the fair queue entry that a waiter wants to create or renew.
type QueueEntry struct {
	Lease time.Duration // how long the entry lives without a renewal; 0: do not enqueue
	Since int64         // server time of the last renewal in microseconds; 0: none yet
	Mixed bool          // Redisson waiters may be ahead of this entry
	Renew bool          // only renew the entry; do not acquire the lock
	Late  bool          // unless the lock is acquired, leave a queue that has other entries
}
