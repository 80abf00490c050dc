package holdfast

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/locking"
)

// A LockOption configures a lock, semaphore, latch or rate limiter. If an option is invalid
// or the type does not support it, the error is reported when the lock is first used.
type LockOption func(*locking.LockOptions)

// applyLockOptions returns the settings of a lock. Their Err reports the first invalid
// option.
func applyLockOptions(opts []LockOption) locking.LockOptions {
	if len(opts) == 0 {
		return locking.LockOptions{} // o escapes to the heap
	}
	var o locking.LockOptions
	for i, opt := range opts {
		if opt == nil {
			o.Fail(fmt.Errorf("holdfast: lock option %d of %d is nil", i+1, len(opts)))
			continue
		}
		opt(&o)
	}
	return o
}

// WithPolling makes waiters poll instead of subscribing to pub/sub notifications, like
// Redisson's spin lock. After each failed attempt, a waiter sleeps for the policy's next
// interval. It makes a last attempt shortly before its wait ([WithWait]) expires, but not
// before its context does, which would leave no time for the work. A latch's Wait makes a
// last read before its context expires.
//
// A server or proxy without pub/sub does not require this option. Waiters then poll by
// themselves, at intervals that grow from 100 ms to a second, and the client logs one
// warning. It makes at most 100 such attempts a second on each server, and subscribes again
// when it can.
//
// Fair locks reject this option. A multi lock polls while it waits for a member with
// the option, so give it to all members to avoid pub/sub. A quorum lock polls all of its
// members, with the policy of the first one that has the option.
//
// A BackOff is stateful, so policy must return a new one on each call. When it returns
// [backoff.Stop], the call fails with [ErrNotAcquired]. [backoff.NewExponentialBackOff]
// stops after 15 minutes unless you pass backoff.WithMaxElapsedTime(0). Use [PolicyOf] to
// adapt other backoff types.
//
// Holding the lock does not subscribe either, so a holder may not detect a ForceUnlock
// until its next renewal.
func WithPolling(policy func() backoff.BackOff) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithPolling")
		if policy == nil {
			o.Fail(fmt.Errorf("holdfast: WithPolling needs a function that returns a BackOff, got nil"))
		}
		o.Polling = policy
	}
}

// WithWaiterLease sets how long a dead waiter's entry stays in a fair lock's queue. A
// live waiter renews its entry every third of this duration or every 5 seconds, whichever
// is shorter. Use the same value in all clients of a lock.
//
// The default is 15 seconds, and the lease must be between 1 ms and ten years. Only
// [Client.FairLock] supports this option.
func WithWaiterLease(lease time.Duration) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithWaiterLease")
		if err := locking.CheckDuration("waiter lease", lease); err != nil {
			o.Fail(err)
		}
		o.WaiterLease = lease
	}
}

// WithRenewedLease overrides [WithWatchdogTimeout] for one lock. It sets the lease of
// holds that have no fixed lease, and the watchdog renews them every third of this
// duration. Use a short lease for a leader that must be replaced quickly after a crash.
//
// The default is the client's watchdog timeout, and the minimum is 100 ms. RLock,
// FairLock, FencedLock, ReadWriteLock and both semaphores support this option.
//
// A read lock whose lease exceeds the client's watchdog timeout must still be confirmed
// every third of that timeout. It is lost if Redis is unreachable for the whole timeout.
func WithRenewedLease(lease time.Duration) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithRenewedLease")
		err := locking.CheckDuration("renewed lease", lease)
		if lease < locking.LeastRenewed {
			err = fmt.Errorf("%w: renewed lease must be at least %v, got %v", ErrInvalidDuration, locking.LeastRenewed, lease)
		}
		if err != nil {
			o.Fail(err)
		}
		o.Lease = lease
	}
}

// WithoutReentry makes a lock non-reentrant. Acquiring it with the context of one of its
// holds returns [ErrDeadlock] immediately. No goroutine that gets the hold's context can
// then enter the critical section alongside the holder.
//
// Reentry fails if the option is set on either the Lock that created the hold or the Lock
// being called. RLock, FairLock, FencedLock and ReadWriteLock support this option. By
// default they are reentrant.
func WithoutReentry() LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithoutReentry")
		o.NoReentry = true
	}
}

// WithValue stores a value with each hold of the lock, such as the address of a leader.
// Other processes read it with [HolderOf] or [Observe]. The value may contain any bytes, and
// at most 4096 of them. An empty value is the same as none.
//
// The value appears atomically with the acquire, and ends with the hold. A reentry keeps the
// outer value. During a minimum hold time or a transfer the lock has no value, and [TakeUp]
// stores that of the recipient's lock.
//
// RLock, FairLock and FencedLock support this option, also as members of a multi or quorum
// lock. On a ReadWriteLock, it applies to the write lock. Each request of the holder carries
// the value. On a cluster, acquiring with a value may have to wait until a migration of the
// lock's slot has ended.
func WithValue(value string) LockOption {
	value = strings.Clone(value)
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithValue")
		if len(value) > locking.MaxValue {
			o.Fail(fmt.Errorf("holdfast: WithValue needs at most %d bytes, got %d", locking.MaxValue, len(value)))
		}
		o.Value = value
	}
}

// WithInitialPermits makes an acquisition set the semaphore to n permits if its permits
// are not set, either because it is new or because Redis lost them. n must be between 1
// and 2147483647. [Semaphore] and [PermitSemaphore] support this option.
//
// The option does not resize an existing semaphore. Use AddPermits or
// [PermitSemaphore.SetPermits] for that. If the size differs from n, the client's
// first acquisition logs both numbers; [Semaphore] has the details.
//
// Without this option, Acquire waits until TrySetPermits or a Java process sets the
// permits.
func WithInitialPermits(n int) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithInitialPermits")
		if n < 1 || n > math.MaxInt32 {
			o.Fail(fmt.Errorf("holdfast: WithInitialPermits needs 1 to %d permits, got %d", math.MaxInt32, n))
		}
		o.InitialPermits = n
	}
}

// WithTokenRetention makes a fenced lock's last token expire this long after the last
// acquisition, so that names that are used only once leave no keys behind. Tokens keep
// increasing after that, because they follow the server's clock. Do not use it for a name
// that Java processes also lock, because their tokens would restart at 1.
//
// The retention must be between 1 ms and ten years. By default the token is kept forever,
// as in Redisson. Only [FencedLock] supports this option.
func WithTokenRetention(retention time.Duration) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithTokenRetention")
		if err := locking.CheckDuration("token retention", retention); err != nil {
			o.Fail(err)
		}
		o.TokenRetention = retention
	}
}

// WithIdleExpiry makes Redis remove a semaphore, latch or rate limiter once it has been
// unused for idle, so that a name per customer or per run leaves no keys behind. It is in
// use while permits are held or a caller waits. Every other call restarts the idle time,
// except for Permits, Count, Available and Rate. idle must be between 10 seconds and ten
// years. By default the keys never expire. [Semaphore], [PermitSemaphore], [CountDownLatch]
// and [RateLimiter] support this option.
//
// An expired semaphore is like one that was never set, and a changed size is forgotten.
// Use [WithInitialPermits], or call TrySetPermits before each acquisition. An existing
// semaphore starts to expire when it is first used with this option.
//
// A latch expires only if TrySetCount had this option. An expired latch counts as open,
// so idle must exceed the longest time in which no caller waits or counts down. If an
// outage or a process pause outlasts the TTL, which is at least idle minus 5 seconds, a
// Wait in progress returns [ErrLost] unless Redis shows that the count reached zero.
//
// Give the option to every client that uses the name. Java processes do not keep a
// semaphore or latch from expiring. [Semaphore] and [CountDownLatch] describe the
// consequences.
//
// For a rate limiter, idle is stored as Redisson's keep-alive, which Java processes do
// extend. It must be at least the interval. A refusal restarts the idle time only once a
// tenth of it has passed. An existing limiter starts to expire when it is first used with
// this option. The client logs that, because Java's calls fail on an expired limiter.
func WithIdleExpiry(idle time.Duration) LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithIdleExpiry")
		const least = 10 * time.Second // waiters extend the TTL at least every 5 s
		err := locking.CheckDuration("idle expiry", idle)
		if idle < least {
			err = fmt.Errorf("%w: idle expiry must be at least %v, got %v", ErrInvalidDuration, least, idle)
		}
		if err != nil {
			o.Fail(err)
		}
		o.IdleExpiry = idle
	}
}

// WithRateUpdate makes the rate and interval of a [RateLimiter] also replace those that SetRate
// or Java has stored. By default, they replace only those of another constructor. Earlier grants
// count against the new rate. [RateLimiter] has the details.
func WithRateUpdate() LockOption {
	return func(o *locking.LockOptions) {
		o.Given = append(o.Given, "WithRateUpdate")
		o.RateUpdate = true
	}
}
