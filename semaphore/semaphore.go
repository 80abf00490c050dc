package semaphore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/abridge"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// Semaphore is the counting semaphore that
// [github.com/holdfast-go/holdfast.Client.Semaphore] returns. It is safe for concurrent
// use. Calls on a nil or zero Semaphore return an error.
//
// A semaphore has no permits until WithInitialPermits, [Semaphore.TrySetPermits],
// [Semaphore.AddPermits] or a Java process sets them. See the package documentation for
// the errors that all methods share.
type Semaphore struct{ pool *pool }

// New is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.Semaphore]. It returns the semaphore with the
// given name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Semaphore {
	return &Semaphore{newPool(e, name, key, pool{
		maxPerCall: math.MaxInt32,
		traits:     countTraits,
		holdersKey: keys.PermitHolders,
		weighted:   1,
		expiry:     idleExpiry{grace: holdersGrace},
	}, opts)}
}

// Name returns the name that the semaphore was created with.
func (s *Semaphore) Name() string { return s.inner().name }

// Acquire blocks until n permits are free or ctx is done, and acquires all n atomically.
// The hold's Unlock releases them. n must be from 1 to 2147483647. If n exceeds the
// semaphore's size, Acquire waits, because permits may be added.
//
// By default, Acquire waits without a time limit and the watchdog renews the hold until
// Unlock. It supports WithWait, WithLease and WithMaxHold. Waiters are served in
// approximately FIFO order, so smaller requests cannot starve a large one. A request that
// exceeds the semaphore's size blocks no other waiter.
//
// After an error, the caller holds no permits. The errors are:
//
//   - ErrNotAcquired if the wait or ctx's deadline expires while too few permits are
//     free.
//   - ErrUnavailable if Redis does not reply.
//   - ctx's error if ctx is done, alone or together with one of the above.
//   - ErrClosed, ErrInvalidName or ErrInvalidDuration.
//   - Redis's own error if it rejects the command.
func (s *Semaphore) Acquire(ctx context.Context, n int, opts ...locking.AcquireOption) (locking.Hold, error) {
	return s.inner().acquire(ctx, n, opts)
}

// TryAcquire is like [Semaphore.Acquire] with WithWait(wait) and WithLease(lease). The
// arguments are in Redisson's order. A wait of 0 makes a single attempt, and a lease of 0
// lets the watchdog renew the hold.
func (s *Semaphore) TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (locking.Hold, error) {
	return s.Acquire(ctx, n, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires n permits, calls fn with the hold's context, and releases the permits, even
// if fn panics. It returns the error of [Semaphore.Acquire], or else the error of fn,
// joined with ErrLost if the hold was lost. As for a [locking.Lock], a failed release is
// retried in the background and not returned.
//
// A write that ctx interrupts can take effect after the release. [locking.Lock.Do]
// explains how to avoid that.
func (s *Semaphore) Do(
	ctx context.Context, n int, fn func(context.Context) error, opts ...locking.AcquireOption,
) error {
	return s.inner().do(ctx, n, fn, opts)
}

// AddPermits adds n to the number of free permits, and creates the semaphore if it does
// not exist. n may be negative, and so may the result. Its magnitude must be at most
// 2147483647. With both WithIdleExpiry and WithInitialPermits, a new semaphore gets the
// initial permits plus n.
//
// AddPermits(n) is the equivalent of Redisson's release(n), so it can return permits that
// a Java process acquired. Do not use it for the permits of a Hold: Unlock returns those,
// so they would be added twice.
//
// After ErrUnavailable, the change may have been applied, or may still be applied. Check
// [Semaphore.Permits] before retrying.
func (s *Semaphore) AddPermits(ctx context.Context, n int) error { return s.inner().add(ctx, n) }

// Permits returns the number of free permits and the number that holdfast clients hold.
// Expired permits count as free. free is negative if AddPermits removed more permits than
// were free. held excludes Java processes, because Redisson does not record holders. Both
// are 0 for a semaphore that was never set or has expired.
func (s *Semaphore) Permits(ctx context.Context) (free, held int, err error) {
	return s.inner().inspect(ctx, inspect)
}

// TrySetPermits creates the semaphore with n permits if it does not exist, and reports
// whether it did. n must be from 1 to 2147483647. If the semaphore was deleted, permits
// that are still held count against n.
//
// After ErrUnavailable, the permits may have been set, or may still be set. Check
// [Semaphore.Permits].
func (s *Semaphore) TrySetPermits(ctx context.Context, n int) (bool, error) {
	return s.inner().trySet(ctx, n)
}

// DrainPermits acquires all free permits. The hold's Count returns how many. It returns
// ErrNotAcquired if none is free.
//
// It never waits for permits, so WithWait with 1 ms or more is an error. The other
// options and errors are those of [Semaphore.Acquire].
func (s *Semaphore) DrainPermits(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	options, err := locking.NewAcquire(opts...)
	if err == nil && options.Bounded && options.Wait != 0 {
		err = errors.New("holdfast: DrainPermits does not support waiting; remove WithWait")
	}
	if p := s.inner(); err == nil && p.sizeAfterExpiry() > 0 {
		if _, err := p.set(ctx, "drain", p.sizeAfterExpiry(), 0, setIfAbsent); err != nil {
			return nil, err
		}
	}
	for err == nil {
		free, _, callErr := s.Permits(ctx)
		switch {
		case callErr != nil:
			return nil, callErr
		case free <= 0:
			err = locking.ErrNotAcquired
			continue
		}
		// If another caller takes a permit after Permits, this attempt fails and the loop
		// reads the number again. A permit that is released after Permits is missed, as
		// if it had been released just after the drain.
		h, callErr := s.Acquire(ctx, free, append(slices.Clip(opts), locking.WithWait(0))...)
		if !errors.Is(callErr, locking.ErrNotAcquired) {
			return h, callErr
		}
	}
	return nil, &locking.LockError{Op: "drain", Name: s.Name(), Err: err}
}

// inner returns the implementation. For a nil or zero Semaphore, it returns one without a
// client, whose calls return an error instead of panicking.
func (s *Semaphore) inner() *pool {
	if s == nil || s.pool == nil {
		return New(nil, "", "").pool
	}
	return s.pool
}

// PermitSemaphore is the counting semaphore that
// [github.com/holdfast-go/holdfast.Client.PermitSemaphore] returns. Each permit has an ID
// and a lease that Go and Java processes can see, and any process can release a permit by
// its ID. It is safe for concurrent use. Calls on a nil or zero PermitSemaphore return an
// error.
//
// See the package documentation for the errors that all methods share.
type PermitSemaphore struct{ pool *pool }

// maxIDs is the most permit IDs that one call may acquire or release. It bounds the time
// for which the script blocks Redis.
const maxIDs = 1000

// NewPermits is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.PermitSemaphore]. It returns the permit
// semaphore with the given name, stored in Redis under key.
func NewPermits(e *engine.Engine, name, key string, opts ...locking.LockOption) *PermitSemaphore {
	return &PermitSemaphore{newPool(e, name, key, pool{
		maxPerCall: maxIDs,
		traits:     idTraits,
		holdersKey: keys.PermitTimeouts,
	}, opts)}
}

// Name returns the name that the semaphore was created with.
func (s *PermitSemaphore) Name() string { return s.inner().name }

// Acquire blocks until n permits are free or ctx is done, and acquires all n atomically.
// n must be from 1 to 1000. The hold's Owner returns the permit IDs, separated by commas.
//
// The options, defaults and errors, including ErrNotAcquired and ErrUnavailable, are
// those of [Semaphore.Acquire].
func (s *PermitSemaphore) Acquire(ctx context.Context, n int, opts ...locking.AcquireOption) (locking.Hold, error) {
	return s.inner().acquire(ctx, n, opts)
}

// TryAcquire is like [PermitSemaphore.Acquire] with WithWait(wait) and WithLease(lease).
// A wait of 0 makes a single attempt, and a lease of 0 lets the watchdog renew the hold.
func (s *PermitSemaphore) TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (locking.Hold, error) {
	return s.Acquire(ctx, n, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires n permits, calls fn with the hold's context, and releases the permits, even
// if fn panics. It returns the error of [PermitSemaphore.Acquire], or else the error of
// fn, joined with ErrLost if the hold was lost. As for a [locking.Lock], a failed release
// is retried in the background and not returned.
//
// A write that ctx interrupts can take effect after the release. [locking.Lock.Do]
// explains how to avoid that.
func (s *PermitSemaphore) Do(
	ctx context.Context, n int, fn func(context.Context) error, opts ...locking.AcquireOption,
) error {
	return s.inner().do(ctx, n, fn, opts)
}

// AddPermits adds n to the semaphore's size, and creates the semaphore if it does not
// exist. n may be negative. Its magnitude must be at most 2147483647. With both
// WithIdleExpiry and WithInitialPermits, a new semaphore gets the initial permits plus n.
//
// After ErrUnavailable, the change may have been applied, or may still be applied. Check
// [PermitSemaphore.Permits] before retrying.
func (s *PermitSemaphore) AddPermits(ctx context.Context, n int) error { return s.inner().add(ctx, n) }

// Permits returns the number of free permits and the number that Go and Java processes
// hold. Their sum is the semaphore's size. Expired permits count as free, and free is
// negative if the size was reduced below the number held.
func (s *PermitSemaphore) Permits(ctx context.Context) (free, held int, err error) {
	return s.inner().inspect(ctx, permitsInspect)
}

// TrySetPermits creates the semaphore with n permits if it does not exist, and reports
// whether it did. n must be from 1 to 2147483647. If the semaphore was deleted, permits
// that are still held count against n.
//
// After ErrUnavailable, the permits may have been set, or may still be set. Check
// [PermitSemaphore.Permits].
func (s *PermitSemaphore) TrySetPermits(ctx context.Context, n int) (bool, error) {
	return s.inner().trySet(ctx, n)
}

// SetPermits sets the semaphore's size to n, and creates the semaphore if it does not
// exist. n must be from 1 to 2147483647. Held permits count toward the size. If more than
// n are held, none is free until enough have been released.
//
// After ErrUnavailable, the size may have been set, or may still be set. Check
// [PermitSemaphore.Permits].
func (s *PermitSemaphore) SetPermits(ctx context.Context, n int) error {
	p := s.inner()
	if err := p.checkCount("set permits of", n, math.MaxInt32); err != nil {
		return err
	}
	_, err := engine.ObjectOf(p.onePermit).ExecAtMostOnce(ctx, "set permits of", false, func(key, publish, receipt string) script.Op {
		return p.expiry.wrap(sizeOp(key, n, publish, receipt))
	})
	return err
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
	p := s.inner()
	var all strings.Builder
	for _, list := range ids {
		bytes, ok := decodeIDs(list)
		if !ok {
			return fmt.Errorf("release permits of %q: holdfast: invalid permit ID %.80q: must be 32 hexadecimal digits",
				abridge.Name(p.name), list)
		}
		all.WriteString(bytes)
	}
	n := all.Len() / idLength
	if n == 0 {
		return fmt.Errorf("release permits of %q: holdfast: no permit ID was given", abridge.Name(p.name))
	}
	if err := p.checkCount("release permits of", n, maxIDs); err != nil {
		return err
	}
	if ctx != nil {
		ctx = context.WithoutCancel(ctx)
	}
	v, err := engine.ObjectOf(p.onePermit).ExecAtMostOnce(ctx, "release permits of", true, func(key, publish, receipt string) script.Op {
		return p.expiry.wrap(script.Op{
			Script: permitsRelease, Keys: []string{key, keys.PermitTimeouts(key), receipt},
			Args: []any{all.String(), publish, keys.SemaphoreChannel(key), 1},
			Cost: n / idsPerCostUnit,
		})
	})
	if err != nil {
		return err
	}
	// One by one, because the search for a lost release finds a list only if it is complete.
	for id := range strings.SplitSeq(strings.Join(ids, ","), ",") {
		engine.ResourceOf(p.onePermit).RememberRelease(strings.Clone(id))
	}
	// v is nil if the permits were released but publishing failed, which is logged.
	if v != nil && v[0] == -1 {
		return &locking.LockError{
			Op: "release permits of", Name: p.name,
			Err: fmt.Errorf("%w: %d of %d", locking.ErrNotHeld, v[1], n),
		}
	}
	return nil
}

// inner is like Semaphore.inner.
func (s *PermitSemaphore) inner() *pool {
	if s == nil || s.pool == nil {
		return NewPermits(nil, "", "").pool
	}
	return s.pool
}

// pool implements both semaphore types.
type pool struct {
	engine    *engine.Engine
	client    *clientState // nil if engine is
	name      string
	key       string
	options   locking.LockOptions
	onePermit *engine.Lock // the lock for n == 1, cached because it is the common case

	// The remaining fields differ between Semaphore and PermitSemaphore.
	maxPerCall int
	traits     func(permits) *engine.Traits
	holdersKey func(key string) string // names the sorted set of holders
	// weighted is 1 if an entry of the sorted set is "owner/permits", and 0 if each entry
	// is one permit. It is passed to set.lua.
	weighted int
	expiry   idleExpiry
}

// clientState is what all semaphores of one client share.
type clientState struct {
	keepAlives keepAlives
	sizeChecks sizeChecks
}

func newPool(e *engine.Engine, name, key string, config pool, opts []locking.LockOption) *pool {
	p := &config
	p.engine, p.client, p.name, p.key = e, engine.StateOf[clientState](e), name, key
	p.options = locking.NewLockOptions("a semaphore",
		[]string{"WithIdleExpiry", "WithInitialPermits", "WithPolling", "WithRenewedLease"}, opts...)
	p.expiry.idle = p.options.IdleExpiry
	p.onePermit = p.lock(1, false)
	return p
}

// lock returns an engine lock that stands for n permits.
func (p *pool) lock(n int, wantsSize bool) *engine.Lock {
	base := permits{n: n, initial: p.options.InitialPermits, expiry: p.expiry}
	if wantsSize {
		base.sizeOf = p
	}
	if p.engine != nil {
		base.publishMode = p.engine.Backend.PublishMode
	}
	return p.engine.NewLock(p.traits(base), p.name, p.key, p.options)
}

// checkCount returns an error unless n is from 1 to limit.
func (p *pool) checkCount(opName string, n, limit int) error {
	if n < 1 || n > limit {
		return fmt.Errorf("%s %q: holdfast: the number of permits must be between 1 and %d, got %d",
			opName, abridge.Name(p.name), limit, n)
	}
	return nil
}

func (p *pool) acquire(ctx context.Context, n int, opts []locking.AcquireOption) (locking.Hold, error) {
	if err := p.checkCount("acquire", n, p.maxPerCall); err != nil {
		return nil, err
	}
	l, initial := p.onePermit, p.options.InitialPermits
	if wantsSize := initial > 0 && p.engine != nil && p.client.sizeChecks.needsSize(p.key, initial); n > 1 || wantsSize {
		l = p.lock(n, wantsSize)
	}
	if p.expiry.idle != 0 && l.ConfigError() == nil {
		stop := p.keepAlive()
		defer stop()
	}
	return l.Lock(ctx, opts...)
}

func (p *pool) do(ctx context.Context, n int, fn func(context.Context) error, opts []locking.AcquireOption) error {
	if fn == nil {
		return engine.NilFuncError(p.name)
	}
	h, err := p.acquire(ctx, n, opts)
	if err != nil {
		return err
	}
	return engine.RunAndUnlock(ctx, h, fn)
}

func (p *pool) add(ctx context.Context, n int) error {
	if n < -math.MaxInt32 || n > math.MaxInt32 {
		return fmt.Errorf("add permits to %q: holdfast: at most %d permits can be added or removed, got %d",
			abridge.Name(p.name), math.MaxInt32, n)
	}
	_, err := p.set(ctx, "add permits to", n, p.sizeAfterExpiry(), addToExisting)
	return err
}

// sizeAfterExpiry returns the number of permits that a missing semaphore stands for.
// Without it, the result of AddPermits and DrainPermits would depend on whether the
// semaphore happened to expire before the call.
func (p *pool) sizeAfterExpiry() int {
	if p.expiry.idle == 0 {
		return 0
	}
	return p.options.InitialPermits
}

func (p *pool) trySet(ctx context.Context, n int) (bool, error) {
	if err := p.checkCount("set permits of", n, math.MaxInt32); err != nil {
		return false, err
	}
	return p.set(ctx, "set permits of", n, 0, setIfAbsent)
}

func (p *pool) set(ctx context.Context, opName string, n, base, mode int) (done bool, err error) {
	v, err := engine.ObjectOf(p.onePermit).ExecAtMostOnce(ctx, opName, false, func(key, publish, receipt string) script.Op {
		return p.expiry.wrap(setOp(key, p.holdersKey(key), n, base, p.weighted, mode, publish, receipt))
	})
	// v is nil if only the notification failed, which follows a change.
	return err == nil && (v == nil || v[1] == 1), err
}

func (p *pool) inspect(ctx context.Context, s *script.Script) (free, held int, err error) {
	v, err := engine.ObjectOf(p.onePermit).Query(ctx, "look at", 2, func(key string) script.Op {
		return inspectOp(s, key, p.holdersKey(key))
	})
	if err != nil {
		return 0, 0, err
	}
	return int(v[0]), int(v[1]), nil
}
