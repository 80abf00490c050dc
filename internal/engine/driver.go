package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// A Driver is what makes a lock kind: its scripts and its channel. It has no
// state and sends nothing, and can be compared.
//
// The answers of all kinds read alike, see holding.Driver for the others. Acquire: {1, count} acquired, {0, ttl in
// ms} held by another owner, {-1, 0} the owner's hold is gone. Force: as Release, {0, 0} when nobody
// held it. Inspect: {ttl, count of the owner}.
type Driver interface {
	holding.Driver
	// Channel names the channel on which this owner is told of a release while it waits.
	Channel(key, owner string) string

	Acquire(key, owner string, lease time.Duration, before int) script.Op // with an Undo that tells nobody, if it may be one of several
}

// A Locker is a Driver of a kind that can do all that a locking.Lock does.
type LockDriver interface {
	Driver
	Force(key, publish string) script.Op
	ForceOwner(key, owner, publish string) script.Op // frees the lock if that owner has it: as Release
	Inspect(key, owner string) script.Op
	Holder(key string) script.Op // {1, owner}, or {0, 0} the lock is free
	Other(key string) script.Op  // an error if the key has something else than a lock
}

// A Passing is a Driver whose holds may be given away, or be kept in Redis for a while after Unlock.
type TransferDriver interface {
	holding.TransferDriver
	// TakeUp makes the lock that an id was given the owner's: {1, count}, or {-1, 0} the id does not have it. publish tells the waiters
	// that the lease is another one now.
	TakeUp(key, id, owner string, lease time.Duration, publish string) script.Op
}

// A Sided is a Driver of one side of a lock, for readers or for writers say. Who wants it has to do with the other side too.
type ReadWriteDriver interface {
	LockDriver
	Opposite() OppositeSide
	// Enter is Acquire for an owner that does not have the lock yet.
	AcquireInitial(key, owner string, lease time.Duration, c CallInfo) script.Op
}

// An Opposite is the other side, as this one sees it.
type OppositeSide struct {
	Side         waitline.Side
	CanHoldBoth  bool // who has that side may have this one too; otherwise he would wait for himself
	MarksWaiters bool // who waits for this side leaves a mark in Redis, which Release down to 0 takes away
}

// A Call is what a Sided has to know of one.
type CallInfo struct {
	OppositeOwner string        // the owner of the other side that its context carries, if it has the lock; or empty
	Waits         bool          // it waits if it does not get the lock at once
	Waited        time.Duration // for so long already
}

// A Lasting is a Driver of which something stays in Redis when a lock is free.
type PersistentDriver interface {
	LockDriver
	// Trial is the driver for a lock that Check tries: of that nothing stays.
	ForCheck() LockDriver
}

// A Tried is a Driver that is no Locker. Check tries these operations of it, one after the other, and deletes their keys.
type CheckDriver interface {
	Driver
	CheckOps(key, owner, publish string) []script.Op
}

// A Queue is a Driver whose waiters stand in a queue in Redis, in the order in which
// they came. Release down to 0 also takes the owner out of the queue.
type FairQueueDriver interface {
	LockDriver
	// Stand acquires for an owner that does not have the lock yet, or takes a place in
	// the queue. The answer is {1, count, ...} acquired, {0, ms, ...} wait for a message
	// but at most that long, {-1, 0, ...} no place to renew; followed by the server's time
	// in us, position and length of the queue, Mixed for the next time, and 1 if
	// this call decided the order. Its Undo tells the next one, who may have been the owner itself.
	AcquireOrEnqueue(key, owner string, lease time.Duration, p QueueEntry, publish string) script.Op
	// Probes are commands, one for each that the queue's scripts use and a plain lock's do not:
	// Redis names the one that is forbidden, where it tells a script only that one is. They may
	// spoil the queue of that key.
	PermissionProbes(key string) [][]any
}

// A Place is what a waiter wants of the queue.
type QueueEntry struct {
	Lease time.Duration // how long it is kept without being renewed; 0: none is taken
	Since int64         // when it was renewed last, the server's time in us; 0: never
	Mixed bool          // others than ours may stand before it
	Renew bool          // only renew it, the lock is not wanted now
}
