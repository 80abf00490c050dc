package holdfast

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/locking"
)

// An AcquireOption configures a single call that acquires a lock or permits, such as
// Lock, Do or Acquire.
type AcquireOption func(*locking.Acquire)

// applyAcquireOptions returns the validated settings for the operation op on l, which returns
// a hold instead of running a function.
func applyAcquireOptions(op string, l locking.Named, opts ...AcquireOption) (locking.Acquire, error) {
	a, err := applyCallOptions(op, l, opts)
	if err == nil && (a.Detached || a.LockDelay > 0) {
		err = &LockError{Op: op, Name: l.Name(), Err: errOptionNeedsDo}
	}
	return a, err
}

// applyCallOptions returns the validated settings for the operation op on l.
func applyCallOptions(op string, l locking.Named, opts []AcquireOption) (locking.Acquire, error) {
	if len(opts) == 0 {
		return locking.Acquire{}, nil // a escapes to the heap
	}
	var a locking.Acquire
	for i, opt := range opts {
		if opt == nil {
			err := fmt.Errorf("holdfast: acquire option %d of %d is nil", i+1, len(opts))
			return a, &LockError{Op: op, Name: l.Name(), Err: err}
		}
		opt(&a)
	}
	if err := a.Validate(); err != nil {
		return a, &LockError{Op: op, Name: l.Name(), Err: err}
	}
	return a, nil
}

// WithLease sets a fixed lease. The lock is not renewed and expires after this duration
// unless it is unlocked or extended first. The hold ends slightly earlier, by 1% of the
// lease but at least 10 ms (at most a quarter of the lease), so that it has ended before
// another owner can acquire the lock. Reentrant holds share the longest of their leases, so
// a nested call can prolong a fixed lease; see also [WithMaxHold].
//
// The lease must be between 1 ms and ten years and is rounded up to milliseconds. The
// default, 0, lets the watchdog renew the lock until Unlock.
//
// A lease may be left to expire on purpose. The hold then ends with [ErrLost], but it is
// logged and counted as lost only if the program still relies on it: it runs in Do, has
// called the hold's Context or Done method, or calls Unlock or Extend too late.
//
// While the program relies on the hold, the client checks it as often as it would renew it,
// every 10 seconds by default. A check extends nothing, and an outage does not end the hold.
// Otherwise, a deleted key may go undetected until Unlock, Extend or the end of the lease.
//
// A read lock whose lease exceeds the client's watchdog timeout must still be confirmed
// every third of that timeout. It is lost if Redis is unreachable for the whole timeout.
func WithLease(lease time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.Lease = lease }
}

// WithWait limits how long a call waits for another owner to release the lock. When the
// wait expires, the call returns [ErrNotAcquired]. By default a call waits until its
// context is done.
//
// A wait shorter than 1 ms, including zero or a negative wait, makes a single attempt, so
// you can pass time.Until(deadline) directly. The maximum is ten years. The wait also
// limits round trips to Redis, except that the first attempt may take 200 ms, including
// the time to connect. A client's first acquire on a cluster also gets the time of its extra
// round trip. A short wait therefore acquires a free lock, unless Redis is very distant. The
// context limits that attempt too.
//
// The time of a grace period (see [WithFailoverGrace]) does not count toward the wait, and a
// single attempt is repeated after it. A call can therefore return that much later, by at
// most three periods in total. If the context's deadline precedes the end of the period, the
// call returns [ErrUnavailable] on time. After a failover, it first waits up to 1.5 seconds
// for the period to end early.
//
// A queued call gives way to other waiters for the last two round trips of its wait, plus
// up to 10 ms. That keeps an overloaded lock in use. A context deadline has the same
// effect, but prefer a wait that is shorter than the deadline: under overload, a call
// acquires near the end of its wait, and needs time for its work.
//
// A call that times out or is canceled may take up to 100 ms longer to release what it
// acquired and to leave its queue. With a distant server, the limit is five round trips, and
// at most a second. A lock delay can prolong the wait; see [WithLockDelay].
func WithWait(wait time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.Wait, a.Bounded = wait, true }
}

// WithMaxHold stops renewing the lock once limit has passed since the acquisition, but it
// does not end the hold at that time. The hold lasts for the rest of its lease, so with the
// default 30-second lease, a limit of 2 seconds cancels the work after almost 30 seconds.
// To stop work at an exact time, use a context deadline or [WithLease].
//
// Use WithMaxHold so that work that hangs cannot hold a lock forever. The hold ends with
// [ErrLost]. It does not shorten the call's own fixed lease, or one from Extend.
//
// A reentrant call inherits the limit. Whatever its own options, it prolongs the hold to at
// most one of the outer lock's renewed leases after the limit.
//
// The limit must be between 1 ms and ten years, or 0 for no limit. It overrides the
// client's [WithDefaultMaxHold]. With 0, a hold of over an hour is not logged either.
func WithMaxHold(limit time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.MaxHold, a.MaxHoldGiven = limit, true }
}

// WithMinHold keeps the lock for a minimum time from its acquisition, even after Unlock
// or a crash. Unlock does not wait for that time to pass. Use it to run a cron job on
// only one of several machines, despite clock skew:
//
//	err := lock.Do(ctx, job, holdfast.WithWait(0), holdfast.WithMinHold(interval/2))
//
// Combine it with WithWait(0), or the other machines will wait and then run the job
// again. Choose a minimum that is longer than the clock skew but shorter than the job's
// interval, or the next run will find the lock busy. The machines that skip a run get
// [ErrNotAcquired].
//
// If the work takes longer than the minimum, the lock is renewed as usual. A shorter
// lease is raised to the minimum. Between the last Unlock and the end of the minimum hold
// time, IsLocked reports true and [OwnerOf] names the client that held the lock.
// ForceUnlock releases the lock immediately, and so does a loss of data in Redis.
//
// The minimum must be between 1 ms and ten years. With the default, 0, Unlock releases
// the lock. RLock, FairLock and FencedLock support this option, and a MultiLock of these
// applies it to each member. With any other lock type, the call fails.
func WithMinHold(minimum time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.MinHold = minimum }
}
