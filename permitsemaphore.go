package holdfast

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/semaphore"
)

// A PermitSemaphore is a semaphore in which each permit has an ID and a lease that are
// visible to every process. It corresponds to Redisson's RPermitExpirableSemaphore. Use
// it if Java processes use that type, if one process releases permits that another
// acquired, or to set the size while the semaphore is in use. Otherwise use a
// [Semaphore].
//
// Acquiring permits returns a [Hold]. The hold's Count is its number of permits. Its
// Owner is a comma-separated list of their IDs in Redisson's format, 32 hexadecimal
// digits each.
//
// By default the watchdog renews the permits, so they stay valid while the work runs and
// expire if the process dies. If another process will release them, acquire them with
// [WithLease] and pass on the hold's Owner. Then discard the hold without unlocking it.
// The client logs the end of that lease as a loss only if you have called the hold's
// Context or Done method, or call Unlock or Extend after the lease has ended. If you have
// called either method, the hold is also lost soon after another process releases a permit.
//
// Do not use the same name for a Semaphore or a [CountDownLatch], because all three store
// their count under that key.
//
// The guarantees, idle expiry and errors are those of a [Semaphore], with these differences:
//
//   - Redis records the permits of Java processes too, so the size is always exact.
//   - Holds continue if the semaphore's key is deleted.
//   - A Go holder without [WithIdleExpiry] extends a TTL to the end of its lease.
//   - The permits of a process that died are reclaimed by an acquire or a waiter, but not
//     by a renewal.
//   - Redisson measures leases by the client's clock, and holdfast only by the server's. A
//     Java process with a fast clock therefore reclaims permits too early.
type PermitSemaphore semaphore.Pool

// PermitSemaphore returns the permit semaphore with the given name. It supports
// [WithInitialPermits], [WithIdleExpiry], [WithPolling] and [WithRenewedLease].
func (c *Client) PermitSemaphore(name string, opts ...LockOption) *PermitSemaphore {
	e, name, key := c.resolve(name)
	return (*PermitSemaphore)(semaphore.NewPermits(e, name, key, applyLockOptions(opts)))
}

func (s *PermitSemaphore) pool() *semaphore.Pool { return (*semaphore.Pool)(s).OrInvalid() }

// Name returns the name that the semaphore was created with.
func (s *PermitSemaphore) Name() string { return s.pool().Name() }

// Acquire blocks until n permits are free or ctx is done, and acquires all n atomically.
// n must be from 1 to 1000. The hold's Owner returns the permit IDs, separated by commas.
//
// The options, defaults and errors, including ErrNotAcquired and ErrUnavailable, are
// those of [Semaphore.Acquire].
func (s *PermitSemaphore) Acquire(ctx context.Context, n int, opts ...AcquireOption) (Hold, error) {
	return acquirePermits(ctx, s.pool(), n, opts)
}

// TryAcquire is like [PermitSemaphore.Acquire] with WithWait(wait) and WithLease(lease).
// A wait of 0 makes a single attempt, and a lease of 0 lets the watchdog renew the hold.
func (s *PermitSemaphore) TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (Hold, error) {
	return s.Acquire(ctx, n, WithWait(wait), WithLease(lease))
}

// Do acquires n permits, calls fn with the hold's context, and releases the permits, even
// if fn panics. It returns the error of [PermitSemaphore.Acquire], or else the error of
// fn, joined with ErrLost if the hold was lost. As for a [Lock], a failed release
// is retried in the background and not returned.
//
// Permits have no lock delay, so ctx interrupts fn at any time, unless [WithDetachedWork] is given.
func (s *PermitSemaphore) Do(
	ctx context.Context, n int, fn func(context.Context) error, opts ...AcquireOption,
) error {
	return doWithPermits(ctx, s.pool(), n, fn, opts)
}

// AddPermits adds n to the semaphore's size, and creates the semaphore if it does not
// exist. n may be negative. Its magnitude must be at most 2147483647. With both
// WithIdleExpiry and WithInitialPermits, a new semaphore gets the initial permits plus n.
//
// AddPermits returns an error and changes nothing if it would raise the size above
// 2147483647, or lower the free permits below -2147483647.
//
// After ErrUnavailable, the change may have been applied, or may still be applied. Check
// [PermitSemaphore.Permits] before retrying.
func (s *PermitSemaphore) AddPermits(ctx context.Context, n int) error { return s.pool().Add(ctx, n) }

// Permits returns the number of free permits and the number that Go and Java processes
// hold. Their sum is the semaphore's size. Expired permits count as free, and free is
// negative if the size was reduced below the number held.
func (s *PermitSemaphore) Permits(ctx context.Context) (free, held int, err error) {
	return s.pool().Permits(ctx)
}

// TrySetPermits creates the semaphore with n permits if it does not exist, and reports
// whether it did. n must be from 1 to 2147483647. If the semaphore was deleted, permits
// that are still held count against n.
//
// After ErrUnavailable, the permits may have been set, or may still be set. Check
// [PermitSemaphore.Permits].
func (s *PermitSemaphore) TrySetPermits(ctx context.Context, n int) (bool, error) {
	return s.pool().TrySet(ctx, n)
}

// SetPermits sets the semaphore's size to n, and creates the semaphore if it does not
// exist. n must be from 1 to 2147483647. Held permits count toward the size. If more than
// n are held, none is free until enough have been released.
//
// After ErrUnavailable, the size may have been set, or may still be set. Check
// [PermitSemaphore.Permits].
func (s *PermitSemaphore) SetPermits(ctx context.Context, n int) error {
	return s.pool().Resize(ctx, n)
}

// Release releases permits by their IDs, regardless of which process acquired them. The
// IDs come from Hold.Owner or from Redisson, and each argument may be a comma-separated
// list. A hold that had one of the permits is lost when its client notices, and a renewed
// hold then releases its other permits. Acquire permits for other processes with WithLease:
// the other permits then stay until the lease ends or Unlock is called.
//
// Release returns ErrNotHeld if any permit was already released or has expired, and still
// releases the others. With no ID, a malformed ID or more than 1000 IDs, it returns an
// error and releases nothing.
//
// Like Unlock, it works even if ctx is done. If Redis does not reply within 3 seconds, it
// returns ErrUnavailable and retries in the background for 30 seconds.
func (s *PermitSemaphore) Release(ctx context.Context, ids ...string) error {
	return s.pool().Release(ctx, ids)
}
