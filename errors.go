package holdfast

import "github.com/holdfast-go/holdfast/locking"

// Errors come in a LockError, which has the deed and the lock's name; test for them with
// errors.Is. What Redis said keeps its own words.
//
// Test for ErrLost first. Do joins the errors of its function and of Unlock, so a loss
// can also match ErrUnavailable, ErrNotAcquired or context.Canceled.
var (
	// ErrLost: the hold can no longer be trusted. Its lease ran out without a
	// confirmed renewal, or its key was deleted, force-unlocked or taken.
	ErrLost = locking.ErrLost

	// ErrNotAcquired: the wait ran out, or ctx's deadline ended, while somebody else
	// had the lock; after a deadline errors.Is finds context.DeadlineExceeded too.
	// Never used for a Redis that refused or was silent for 8 seconds, nor for a cancelled ctx.
	ErrNotAcquired = locking.ErrNotAcquired

	// ErrUnavailable: Redis did not answer, or cannot serve for the time being; to try
	// again later may help. That is what a waiting call goes on after: silence, a
	// connection that is refused or lost, no connection free in the pool, a quorum lock
	// without a majority of its servers, an answer that came after the lease, and
	// Redis's own LOADING, BUSY, READONLY, MASTERDOWN, CLUSTERDOWN, TRYAGAIN, NOREPLICAS
	// and "max number of clients". errors.Is and errors.As find what go-redis said
	// behind it. Any call may return it. Never used for a cancelled ctx, nor where Redis
	// refuses for good: NOPERM, WRONGTYPE, OOM.
	ErrUnavailable = locking.ErrUnavailable

	// ErrNotHeld: nobody holds the lock, so RemainingTTL and OwnerOf have nothing to tell; or NamedLocks have
	// nothing to unlock.
	ErrNotHeld = locking.ErrNotHeld

	// ErrUnlocked: the hold has ended by Unlock. Hold.Err returns it, and the
	// hold's contexts end with it as their cause.
	ErrUnlocked = locking.ErrUnlocked

	// ErrClosed: the client is closed.
	ErrClosed = locking.ErrClosed

	// ErrDeadlock: the call would wait for a hold that its own ctx carries: a lock made
	// WithoutReentry is locked again, or a reader wants to write. It comes at once, and is never ErrNotAcquired.
	ErrDeadlock = locking.ErrDeadlock

	// ErrInvalidName: the lock's name is empty, longer than 512 bytes, or cannot
	// be kept in one slot of a Redis Cluster ("a}b", "a{b", "a{}b").
	ErrInvalidName = locking.ErrInvalidName

	// ErrInvalidDuration: a lease or limit is negative, below a millisecond
	// (a watchdog timeout: below 100), or it or a wait is over ten years.
	ErrInvalidDuration = locking.ErrInvalidDuration
)

// LockError is the error of a call for a lock, with its name: see locking.LockError.
type LockError = locking.LockError
