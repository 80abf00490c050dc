package locking

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// MaxDuration is the longest valid wait, lease or limit: ten years.
const MaxDuration = 10 * 365 * 24 * time.Hour

// An AcquireOption configures a single call that acquires a lock or permits.
type AcquireOption func(*Acquire)

// Acquire is not for applications. It holds the settings of one acquisition after its
// options are applied.
type Acquire struct {
	Wait         time.Duration // maximum wait if Bounded is set; 0 means a single attempt
	Bounded      bool          // whether WithWait was given
	MaxHoldGiven bool          // whether WithMaxHold was given, which overrides the client's default
	Lease        time.Duration // fixed lease; 0 means that the watchdog renews the lock
	MaxHold      time.Duration // time after which renewal stops; 0 means no limit
	MinHold      time.Duration // minimum hold time; 0 means none
}

// WithLease sets a fixed lease, which is not renewed. See
// [github.com/holdfast-go/holdfast.WithLease] for details.
func WithLease(lease time.Duration) AcquireOption {
	return func(a *Acquire) { a.Lease = lease }
}

// WithWait limits how long a call waits for another owner to release the lock. See
// [github.com/holdfast-go/holdfast.WithWait] for details.
func WithWait(wait time.Duration) AcquireOption {
	return func(a *Acquire) { a.Wait, a.Bounded = wait, true }
}

// WithMaxHold stops renewing the lock once limit has passed since the acquisition. See
// [github.com/holdfast-go/holdfast.WithMaxHold] for details.
func WithMaxHold(limit time.Duration) AcquireOption {
	return func(a *Acquire) { a.MaxHold, a.MaxHoldGiven = limit, true }
}

// WithMinHold keeps the lock for a minimum time, even after Unlock or a crash. See
// [github.com/holdfast-go/holdfast.WithMinHold] for details.
func WithMinHold(minimum time.Duration) AcquireOption {
	return func(a *Acquire) { a.MinHold = minimum }
}

// NewAcquire is not for applications. It applies and validates opts, and returns
// [ErrInvalidDuration] if a duration is out of range. A wait shorter than 1 ms becomes
// 0, and a fixed lease is raised to the minimum hold time.
func NewAcquire(opts ...AcquireOption) (Acquire, error) {
	if len(opts) == 0 {
		return Acquire{}, nil // the common case; avoids an allocation
	}
	var a Acquire
	for i, opt := range opts {
		if opt == nil {
			return a, fmt.Errorf("holdfast: acquire option %d of %d is nil", i+1, len(opts))
		}
		opt(&a)
	}
	if a.Wait < time.Millisecond {
		a.Wait = 0 // a deadline that has (nearly) passed still gets one attempt
	}
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"wait", a.Wait}, {"lease", a.Lease}, {"max hold", a.MaxHold}, {"min hold", a.MinHold}} {
		if d.value == 0 {
			continue
		}
		if err := CheckDuration(d.name, d.value); err != nil {
			if d.name == "lease" && d.value < 0 { // Redisson's -1
				err = fmt.Errorf("%w; use 0 for a lease that the watchdog renews", err)
			}
			return a, err
		}
	}
	if a.Lease != 0 {
		a.Lease = max(a.Lease, a.MinHold)
	}
	return a, nil
}

// CheckDuration is not for applications. It returns an error that wraps
// [ErrInvalidDuration] unless d is between 1 ms and [MaxDuration]. name identifies the
// duration in the message.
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

// A LockOption configures a lock, semaphore, latch or rate limiter. If an option is invalid
// or the type does not support it, the error is reported when the lock is first used.
type LockOption func(*LockOptions)

// LockOptions is not for applications. It holds the settings of a lock after its options
// are applied.
type LockOptions struct {
	Polling     func() backoff.BackOff // nil means pub/sub notifications
	WaiterLease time.Duration          // 0 means the lock type's default
	Lease       time.Duration          // renewed lease; 0 means the watchdog timeout
	NoReentry   bool                   // whether WithoutReentry was given
	Value       string                 // stored with each hold; empty means none

	InitialPermits int           // a semaphore's initial permits; 0 means none
	TokenRetention time.Duration // TTL of the last fencing token; 0 means forever
	IdleExpiry     time.Duration // TTL of an idle synchronizer; 0 means forever
	RateUpdate     bool          // whether WithRateUpdate was given
	Given          []string      // names of the options that were given
	Err            error         // error of the first invalid or unsupported option
}

// WithPolling makes waiters poll instead of subscribing to pub/sub notifications. See
// [github.com/holdfast-go/holdfast.WithPolling] for details.
func WithPolling(policy func() backoff.BackOff) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithPolling")
		if policy == nil {
			o.fail(fmt.Errorf("holdfast: WithPolling needs a function that returns a BackOff, got nil"))
		}
		o.Polling = policy
	}
}

// WithWaiterLease sets how long a dead waiter's entry stays in a fair lock's queue. See
// [github.com/holdfast-go/holdfast.WithWaiterLease] for details.
func WithWaiterLease(lease time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithWaiterLease")
		if err := CheckDuration("waiter lease", lease); err != nil {
			o.fail(err)
		}
		o.WaiterLease = lease
	}
}

// LeastRenewed is the shortest lease that the watchdog can renew.
const LeastRenewed = 100 * time.Millisecond

// WithRenewedLease overrides the client's watchdog timeout for one lock. See
// [github.com/holdfast-go/holdfast.WithRenewedLease] for details.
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

// WithTokenRetention sets how long Redis keeps a fenced lock's last token. See
// [github.com/holdfast-go/holdfast.WithTokenRetention] for details.
func WithTokenRetention(retention time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithTokenRetention")
		if err := CheckDuration("token retention", retention); err != nil {
			o.fail(err)
		}
		o.TokenRetention = retention
	}
}

// WithIdleExpiry makes Redis remove a synchronizer that is no longer used. See
// [github.com/holdfast-go/holdfast.WithIdleExpiry] for details.
func WithIdleExpiry(idle time.Duration) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithIdleExpiry")
		const least = 10 * time.Second // waiters extend the TTL at least every 5 s
		err := CheckDuration("idle expiry", idle)
		if idle < least {
			err = fmt.Errorf("%w: idle expiry must be at least %v, got %v", ErrInvalidDuration, least, idle)
		}
		if err != nil {
			o.fail(err)
		}
		o.IdleExpiry = idle
	}
}

// WithRateUpdate makes a rate limiter's rate replace a different stored one. See
// [github.com/holdfast-go/holdfast.WithRateUpdate] for details.
func WithRateUpdate() LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithRateUpdate")
		o.RateUpdate = true
	}
}

// WithInitialPermits gives a semaphore n permits if its permits are not set. See
// [github.com/holdfast-go/holdfast.WithInitialPermits] for details.
func WithInitialPermits(n int) LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithInitialPermits")
		if n < 1 || n > math.MaxInt32 {
			o.fail(fmt.Errorf("holdfast: WithInitialPermits needs 1 to %d permits, got %d", math.MaxInt32, n))
		}
		o.InitialPermits = n
	}
}

// WithoutReentry makes a reentrant call fail with [ErrDeadlock]. See
// [github.com/holdfast-go/holdfast.WithoutReentry] for details.
func WithoutReentry() LockOption {
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithoutReentry")
		o.NoReentry = true
	}
}

// MaxValue is the maximum length of a lock's value in bytes.
const MaxValue = 4096

// WithValue stores a value with each hold of a lock. See
// [github.com/holdfast-go/holdfast.WithValue] for details.
func WithValue(value string) LockOption {
	value = strings.Clone(value)
	return func(o *LockOptions) {
		o.Given = append(o.Given, "WithValue")
		if len(value) > MaxValue {
			o.fail(fmt.Errorf("holdfast: WithValue needs at most %d bytes, got %d", MaxValue, len(value)))
		}
		o.Value = value
	}
}

func (o *LockOptions) fail(err error) {
	if o.Err == nil {
		o.Err = err
	}
}

// NewLockOptions is not for applications. It applies opts for a lock type that accepts
// only the options named in supported. kind describes the type in error messages, as in
// "a fair lock". The first invalid or unsupported option is reported in the Err field of
// the result.
func NewLockOptions(kind string, supported []string, opts ...LockOption) LockOptions {
	if len(opts) == 0 {
		return LockOptions{} // o escapes to the heap
	}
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
		for _, name := range supported {
			if given == name {
				continue given
			}
		}
		reason := ""
		if given == "WithValue" {
			reason = ", because it has no single holder"
		}
		o.fail(fmt.Errorf("holdfast: %s does not support %s%s", kind, given, reason))
	}
	return o
}
