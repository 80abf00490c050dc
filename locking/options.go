package locking

import (
	"fmt"
	"math"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// MaxDuration is the longest wait, lease or limit that is accepted: ten years.
const MaxDuration = 10 * 365 * 24 * time.Hour

// An AcquireOption changes one call of Lock or Do.
type AcquireOption func(*Acquire)

// Acquire is what one call asks for, once its options are applied.
type Acquire struct {
	Wait    time.Duration // how long to wait for another owner; meaningful only with Bounded
	Bounded bool          // Wait was given; otherwise only ctx bounds the waiting
	Lease   time.Duration // 0: the watchdog renews
	MaxHold time.Duration // 0: renewed until unlocked
	MinHold time.Duration // how long Redis keeps the lock at least, whatever becomes of the hold
}

// WithLease makes Redis free the lock after this long unless it is unlocked
// or extended before. The hold itself ends a little sooner, by 1 % of the lease but
// at least 10 ms, so that it is over when somebody else gets the lock. It is not
// renewed, and so learns of a force-unlock only from Unlock, Extend or its end. From
// one millisecond to ten years, rounded up to milliseconds; 0 is the watchdog.
// Defaults to the watchdog.
//
// A read lock with a lease longer than the client's watchdog timeout is still confirmed at
// the client's pace, and is lost if Redis is unreachable for that timeout.
func WithLease(lease time.Duration) AcquireOption {
	return func(a *Acquire) { a.Lease = lease }
}

// WithWait bounds the waiting for another owner; when it runs out, the call
// returns ErrNotAcquired. From a millisecond to ten years. Whatever is shorter is a single attempt,
// also 0 and a negative wait, so time.Until(deadline) may be given as it is. The wait bounds Redis's
// answers too: one of a few milliseconds may end with ErrUnavailable. Defaults to waiting until ctx ends.
//
// A call that times out or is canceled may take up to 100 ms longer to leave a fair lock's
// queue, withdraw a waiting writer, or release the members of a MultiLock.
func WithWait(wait time.Duration) AcquireOption {
	return func(a *Acquire) { a.Wait, a.Bounded = wait, true }
}

// WithMaxHold stops the watchdog's renewal this long after the acquisition;
// the hold then ends, lost, with its trust window. For work that must not hold
// a lock for ever when it hangs. No effect on a hold with WithLease. Defaults to no
// limit.
func WithMaxHold(limit time.Duration) AcquireOption {
	return func(a *Acquire) { a.MaxHold = limit }
}

// WithMinHold keeps the lock for at least this long from its acquisition, also after Unlock or the death of the
// process. Unlock does not wait for that. It is for a job that runs once a tick, on machines whose clocks differ:
//
//	err := lock.Do(ctx, job, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
//
// WithWait(0) belongs to it, or the other machines wait and run the job after the first one. Take more than the
// clocks differ by, and less than a tick, or the next tick finds the lock taken. Work that takes longer is renewed
// as ever; a shorter WithLease is made as long. ForceUnlock frees the lock at once.
//
// From one millisecond to ten years; 0 is none. RLock, FairLock and FencedLock honour it, and a MultiLock of them;
// with any other it is an error of the call. Defaults to none: Unlock frees the lock.
func WithMinHold(least time.Duration) AcquireOption {
	return func(a *Acquire) { a.MinHold = least }
}

// NewAcquire applies opts and refuses nonsense by name, with
// ErrInvalidDuration for every duration out of bounds.
func NewAcquire(opts ...AcquireOption) (Acquire, error) {
	if len(opts) == 0 {
		return Acquire{}, nil // mostly; nothing has to be made for it
	}
	var a Acquire
	for i, opt := range opts {
		if opt == nil {
			return a, fmt.Errorf("holdfast: acquire option %d of %d is nil", i+1, len(opts))
		}
		opt(&a)
	}
	if a.Wait < time.Millisecond {
		a.Wait = 0 // a wait until a deadline that is over, or nearly: there is time for one attempt, and none to wait
	}
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"wait", a.Wait}, {"lease", a.Lease}, {"max hold", a.MaxHold}, {"min hold", a.MinHold}} {
		if d.value == 0 {
			continue
		}
		if err := CheckDuration(d.name, d.value); err != nil {
			return a, err
		}
	}
	if a.Lease != 0 {
		a.Lease = max(a.Lease, a.MinHold)
	}
	return a, nil
}

// CheckDuration returns ErrInvalidDuration, naming the duration, unless it is
// between a millisecond and ten years.
func CheckDuration(name string, d time.Duration) error {
	switch {
	case d < 0:
		return fmt.Errorf("%w: %s must not be negative, got %v", ErrInvalidDuration, name, d)
	case d < time.Millisecond:
		return fmt.Errorf("%w: %s must be at least 1ms, got %v", ErrInvalidDuration, name, d)
	case d > MaxDuration:
		return fmt.Errorf("%w: %s must be at most ten years, got %v", ErrInvalidDuration, name, d)
	}
	return nil
}

// A LockOption changes one lock. An option that the lock's kind cannot honour
// is an error of the lock's first call, which names both.
type LockOption func(*LockOptions)

// LockOptions is what a lock was made with, once its options are applied.
type LockOptions struct {
	Polling     func() backoff.BackOff // nil: wait for messages
	WaiterLease time.Duration          // 0: the default of the kind
	Lease       time.Duration          // of holds that have none of their own; 0: the client's
	NoReentry   bool                   // its holds are never re-entered

	InitialPermits int           // that a semaphore begins with; 0: none
	TokenRetention time.Duration // how long the last fencing token is kept; 0: for ever
	Given          []string      // the names of the options that were given
	Err            error         // the first option that made no sense
}

// WithPolling makes the lock wait by trying again after the pauses of a policy,
// and never subscribe: Redisson's spin lock. policy is called for every waiter
// anew, because a BackOff has state. The pauses are the policy's own, from the
// first failed attempt on; ctx and wait bound them, and a policy that returns
// backoff.Stop ends the waiting with ErrNotAcquired. backoff's exponential policy does so
// by itself after 15 minutes, even if nothing else bounds the call: give it
// backoff.WithMaxElapsedTime(0) to wait on. Defaults to waiting for messages.
//
// Holding the lock does not subscribe either, so a holder may not learn of a ForceUnlock
// until its next renewal. A MultiLock or RedLock ignores the policy and waits for messages.
func WithPolling(policy func() backoff.BackOff) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithPolling")
		if policy == nil {
			o.fail(fmt.Errorf("holdfast: WithPolling needs a function that returns a BackOff, got nil"))
		}
		o.Polling = policy
	}
}

// WithWaiterLease sets how long a fair lock's waiter that died keeps its place
// in the queue. While it lives its place is renewed, at a third of this or every 5 seconds,
// whichever is shorter. Use the same for all clients of a lock. Only a fair lock has a
// queue: with any other kind it is an error of the lock's first call. Defaults to 15 seconds.
func WithWaiterLease(lease time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithWaiterLease")
		if err := CheckDuration("waiter lease", lease); err != nil {
			o.fail(err)
		}
		o.WaiterLease = lease
	}
}

// LeastRenewed is the shortest lease that the watchdog renews.
const LeastRenewed = 100 * time.Millisecond

// WithRenewedLease sets the lease of this lock's holds that have none of their own, as WithWatchdogTimeout does
// for all locks of a client. The watchdog renews them at a third of it. Take a short one for a leader that is to
// be replaced soon after its death. RLock, FairLock, FencedLock, ReadWriteLock and both semaphores honour it. At least 100ms. Defaults to the
// client's.
//
// A read lock with a lease longer than the client's watchdog timeout is still confirmed at
// the client's pace, and is lost if Redis is unreachable for that timeout.
func WithRenewedLease(lease time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithRenewedLease")
		err := CheckDuration("renewed lease", lease)
		if lease < LeastRenewed {
			err = fmt.Errorf("%w: renewed lease must be at least %v, got %v", ErrInvalidDuration, LeastRenewed, lease)
		}
		if err != nil {
			o.fail(err)
		}
		o.Lease = lease
	}
}

// WithTokenRetention has Redis forget a fenced lock's last token this long after the last
// acquisition, so that locks with ever new names leave nothing behind. Tokens go on growing after
// that, because they follow the server's clock. Not for a name that Java processes lock too:
// theirs would begin at 1 again. From one millisecond to ten years. FencedLock honours it. Defaults
// to keeping it for ever, as Redisson does.
func WithTokenRetention(after time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithTokenRetention")
		if err := CheckDuration("token retention", after); err != nil {
			o.fail(err)
		}
		o.TokenRetention = after
	}
}

// WithInitialPermits has a semaphore begin with n permits: whoever acquires first sets them, if nobody
// has, also after Redis has lost them. A semaphore that has permits keeps what it has, whatever n the
// next release of a program comes with: AddPermits changes it, or PermitSemaphore.SetPermits. From 1 to
// 2147483647. Semaphore and PermitSemaphore honour it. Defaults to none: the permits are set by
// TrySetPermits or by a Java process, and until then Acquire waits.
func WithInitialPermits(n int) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithInitialPermits")
		if n < 1 || n > math.MaxInt32 {
			o.fail(fmt.Errorf("holdfast: WithInitialPermits needs 1 to %d permits, got %d", math.MaxInt32, n))
		}
		o.InitialPermits = n
	}
}

// WithoutReentry makes a lock whose holds are never re-entered: a call with a context of one of them returns
// ErrDeadlock at once. So work that fans out under the lock can be given the hold's context, which ends with the
// hold, and nobody gets in twice. It is enough if one of the two was made so: the Lock of the hold, or that of the
// call. RLock, FairLock, FencedLock and ReadWriteLock honour it. Defaults to re-entrant.
func WithoutReentry() LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithoutReentry")
		o.NoReentry = true
	}
}

func (o *LockOptions) fail(err error) {
	if o.Err == nil {
		o.Err = err
	}
}

// NewLockOptions applies opts for a lock of this kind, which honours only the
// options named in honoured. What does not make sense is told by Err.
func NewLockOptions(kind string, honoured []string, opts ...LockOption) LockOptions {
	var o LockOptions
	for i, opt := range opts {
		if opt == nil {
			o.fail(fmt.Errorf("holdfast: lock option %d of %d is nil", i+1, len(opts)))
			continue
		}
		opt(&o)
	}
given:
	for _, given := range o.Given {
		for _, name := range honoured {
			if given == name {
				continue given
			}
		}
		o.fail(fmt.Errorf("holdfast: %s does not support %s", kind, given))
	}
	return o
}
