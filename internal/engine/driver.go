package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// A Type is a kind of lock or synchronizer. It is a [LockDriver] or a [SynchronizerType],
// so that Check can test it.
type Type interface {
	// Kind names the type in telemetry and in the findings of Check.
	Kind() string
}

// A SynchronizerType lists its own operations for Check, which runs them in order and then
// deletes their keys. If the type also has the Channel method of a [Driver], Check
// subscribes to that channel.
type SynchronizerType interface {
	Type
	CheckOps(key, owner, publish string) []script.Op
}

// A Driver implements a lock type by building its script operations and naming its
// pub/sub channel. A Driver is stateless and comparable, and never contacts Redis itself.
//
// All lock types use the same reply formats. [holding.Driver] documents those of Renew
// and Release.
type Driver interface {
	holding.Driver
	// Channel returns the pub/sub channel on which a waiting owner is notified of
	// releases.
	Channel(key, owner string) string

	// Acquire takes the lock or reenters it. before is the owner's current hold count.
	// The function [DecodeAcquire] lists the forms of the reply.
	//
	// If the lock can be part of an atomic acquire of several locks, the script must have
	// a Rollback variant that notifies no waiters.
	Acquire(key, owner string, lease time.Duration, before int) script.Op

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

// A TransferDriver is a Driver that supports transfers (GiveAway and TakeUp) and a
// minimum hold time.
type TransferDriver interface {
	holding.TransferDriver
	// TakeUp moves the lock from the transfer ID id to owner. The reply is {1, count}, or
	// {-1, 0} if id does not hold the lock. The script notifies waiters, because the
	// lease may have become shorter.
	TakeUp(key, id, owner string, lease time.Duration, publish string) script.Op
}

// A ReadWriteDriver is the Driver of one side (read or write) of a lock. Acquiring one
// side depends on whether the caller holds the opposite side.
type ReadWriteDriver interface {
	LockDriver
	Opposite() OppositeSide
	// AcquireInitial replaces Acquire for an owner that does not hold the lock yet.
	AcquireInitial(key, owner string, lease time.Duration, c CallInfo) script.Op
}

// An OppositeSide describes how a side of a read/write lock relates to the other side.
type OppositeSide struct {
	Side waitline.Side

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
	// Queued is true if the attempt goes through the advisory queue.
	Queued bool
}

// A PersistentDriver is a LockDriver that keeps data in Redis while the lock is free,
// such as a fencing counter.
type PersistentDriver interface {
	LockDriver
	// ForCheck returns a variant for Check that leaves nothing behind.
	ForCheck() LockDriver
}

// A FairQueueDriver is a LockDriver whose waiters form a FIFO queue in Redis. A Release
// down to 0 also removes the owner from the queue.
type FairQueueDriver interface {
	LockDriver
	// AcquireOrEnqueue acquires the lock for an owner that does not hold it yet, or
	// creates or renews the owner's queue entry.
	//
	// The script's Rollback variant notifies the next waiter, because the owner itself
	// may have been the head of the queue.
	AcquireOrEnqueue(key, owner string, lease time.Duration, p QueueEntry, publish string) script.Op
	// DecodeQueueReply decodes the reply to AcquireOrEnqueue. Its status is StatusNotHeld
	// if there was no entry to renew, or if a late waiter has left the queue.
	DecodeQueueReply(reply script.Reply) (AcquireReply, error)
	// PermissionProbes returns one command for each Redis command that the queue's
	// scripts use and a plain lock's scripts do not. Redis names a forbidden command when
	// it is sent directly, but not necessarily when a script calls it. The probes may
	// corrupt the queue of key.
	PermissionProbes(key string) [][]any
}

// A QueueEntry specifies the fair queue entry that a waiter wants to create or renew.
type QueueEntry struct {
	Lease time.Duration // how long the entry lives without a renewal; 0: do not enqueue
	Since int64         // server time of the last renewal in microseconds; 0: none yet
	Mixed bool          // Redisson waiters may be ahead of this entry
	Renew bool          // only renew the entry; do not acquire the lock
	Late  bool          // unless the lock is acquired, leave a queue that has other entries
}
