package locking

import (
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/abridge"
)

// Sentinel errors. Lock operations wrap them in a [LockError], so test for them with
// [errors.Is]. Package [github.com/holdfast-go/holdfast] exports the same values and
// documents them in full.
var (
	// ErrNotAcquired means that another owner still held the lock when the wait or the
	// context's deadline expired.
	ErrNotAcquired = errors.New("holdfast: not acquired")

	// ErrUnavailable means that Redis did not reply or temporarily cannot serve.
	ErrUnavailable = errors.New("holdfast: Redis is unavailable")

	// ErrLost means that the hold can no longer be trusted. Its lease expired without a
	// confirmed renewal, or its key was deleted, force-unlocked or taken by another
	// owner.
	ErrLost = errors.New("holdfast: hold lost")

	// ErrNotHeld means that there is no holder to inspect or nothing to release.
	ErrNotHeld = errors.New("holdfast: not held")

	// ErrUnlocked means that the hold was ended by Unlock.
	ErrUnlocked = errors.New("holdfast: hold unlocked")

	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("holdfast: client closed")

	// ErrDeadlock means that the call would wait for a hold that its own context carries,
	// either directly or through a cycle of waiting calls.
	ErrDeadlock = errors.New("holdfast: it would wait for itself")

	// ErrInvalidName means that the name is empty or too long, or that the lock's keys
	// would be in different slots of a Redis Cluster.
	ErrInvalidName = errors.New("holdfast: invalid name")

	// ErrInvalidDuration means that a wait, lease or limit is out of range.
	ErrInvalidDuration = errors.New("holdfast: invalid duration")
)

// A LockError records a failed operation and the lock on which it failed. Use [errors.As]
// to obtain it.
//
// Do does not wrap its function's error, so with nested locks Name identifies the lock
// that failed. If it is not the outer lock, the outer lock's function has run.
type LockError struct {
	Op   string // the operation, such as "acquire", "unlock" or "extend"
	Name string // the lock's name, as returned by Lock.Name
	Err  error  // the cause

	// Detail says why the hold was lost if Err is [ErrLost] itself, and is otherwise empty.
	// It is meant for people, and its wording may change.
	Detail string
}

// Error returns the operation, the quoted name, the cause and any detail. It shortens a
// name that exceeds 1,024 bytes. A query, whose Op is "look at", is
// printed as "inspect".
func (e *LockError) Error() string {
	op := e.Op
	if op == "look at" { // programs may compare Op, so its value is fixed
		op = "inspect"
	}
	if e.Detail != "" {
		return fmt.Sprintf("%s %q: %v: %s", op, abridge.Name(e.Name), e.Err, e.Detail)
	}
	return fmt.Sprintf("%s %q: %v", op, abridge.Name(e.Name), e.Err)
}

// Unwrap returns Err.
func (e *LockError) Unwrap() error { return e.Err }
