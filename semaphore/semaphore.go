package semaphore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// Semaphore has a number of permits, which are held one or several at a time. All its methods may be called at once.
type Semaphore struct{ pool *pool }

// New makes the semaphore of that name, which Redis knows as key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Semaphore {
	return &Semaphore{newPool(e, name, key, pool{most: math.MaxInt32, driver: func(p permits) engine.Driver { return counted{p} }, holders: keys.PermitHolders, weighty: 1}, opts)}
}

// Name tells the name as the caller gave it.
func (s *Semaphore) Name() string { return s.of().name }

// Acquire waits until n permits are free at once, and takes them, or until ctx ends. The options are those of
// a lock, and so are the errors: ErrNotAcquired when WithWait ran out before enough were free;
// ctx's error; ErrClosed, ErrInvalidName, ErrInvalidDuration; what Redis said, or that it did not
// answer. n below 1 is an error; more than the semaphore has is waited for, because some may be added.
// An error leaves nothing taken.
//
// The callers of one client are served in order of arrival, so one that wants many is not overtaken for ever.
func (s *Semaphore) Acquire(ctx context.Context, n int, opts ...locking.AcquireOption) (locking.Hold, error) {
	return s.of().acquire(ctx, n, opts)
}

// TryAcquire is Acquire with a wait and a lease, in Redisson's order. Wait 0 is one attempt, lease 0
// the watchdog.
func (s *Semaphore) TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (locking.Hold, error) {
	return s.Acquire(ctx, n, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires n permits, runs fn with the hold's context and gives them back, as Lock.Do does.
func (s *Semaphore) Do(ctx context.Context, n int, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	return s.of().during(ctx, n, fn, opts)
}

// AddPermits raises the number of free permits, or lowers it, also below 0. It makes the semaphore if
// there is none. It also gives back what a Java process has taken: Redisson's release(n) is AddPermits(n).
// Not so for what a Hold has: Unlock gives that back, and it would be there twice. After ErrUnavailable it may have been done, or may still
// be: look at Permits before you repeat it.
func (s *Semaphore) AddPermits(ctx context.Context, n int) error { return s.of().add(ctx, n) }

// Permits tells how many permits are free, which is negative after AddPermits took away more than there
// were, and how many are held by processes of this library; nobody knows how many Java processes hold.
func (s *Semaphore) Permits(ctx context.Context) (free, held int, err error) {
	return s.of().look(ctx, look)
}

// TrySetPermits sets the number of permits if nobody has, and tells whether it did. n is at least 1. After ErrUnavailable it may have been
// done, or may still be: look at Permits.
func (s *Semaphore) TrySetPermits(ctx context.Context, n int) (bool, error) {
	return s.of().trySet(ctx, n)
}

// DrainPermits takes all permits that are free, in one attempt; the hold's Count tells how many.
// ErrNotAcquired if none is. It never waits: WithWait, unless it is 0, is an error.
func (s *Semaphore) DrainPermits(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	ask, err := locking.NewAcquire(opts...)
	if err == nil && ask.Bounded && ask.Wait != 0 {
		err = errors.New("holdfast: DrainPermits does not support waiting; remove WithWait")
	}
	for err == nil {
		free, _, failed := s.Permits(ctx)
		switch {
		case failed != nil:
			return nil, failed
		case free <= 0:
			err = locking.ErrNotAcquired
			continue
		}
		// Whoever gets one meanwhile is first. One that comes back meanwhile may as well have come a moment later.
		h, failed := s.Acquire(ctx, free, append(slices.Clip(opts), locking.WithWait(0))...)
		if !errors.Is(failed, locking.ErrNotAcquired) {
			return h, failed
		}
	}
	return nil, &locking.LockError{Op: "drain", Name: s.Name(), Err: err}
}

// of is what it is made of. One that nobody has made has no client, and its calls say so.
func (s *Semaphore) of() *pool {
	if s == nil || s.pool == nil {
		return New(nil, "", "").pool
	}
	return s.pool
}

// PermitSemaphore is a semaphore each of whose permits has an id and a lease that every process
// sees. All its methods may be called at once.
type PermitSemaphore struct{ pool *pool }

// mostIDs is how many permits with ids one call may take or release: Redis does nothing else meanwhile.
const mostIDs = 1000

// NewPermits makes the permit semaphore of that name, which Redis knows as key.
func NewPermits(e *engine.Engine, name, key string, opts ...locking.LockOption) *PermitSemaphore {
	return &PermitSemaphore{newPool(e, name, key, pool{most: mostIDs, driver: func(p permits) engine.Driver { return named{p} }, holders: keys.PermitTimeouts}, opts)}
}

// Name tells the name as the caller gave it.
func (s *PermitSemaphore) Name() string { return s.of().name }

// Acquire is that of a Semaphore, but for at most 1000 permits.
func (s *PermitSemaphore) Acquire(ctx context.Context, n int, opts ...locking.AcquireOption) (locking.Hold, error) {
	return s.of().acquire(ctx, n, opts)
}

// TryAcquire is that of a Semaphore.
func (s *PermitSemaphore) TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (locking.Hold, error) {
	return s.Acquire(ctx, n, locking.WithWait(wait), locking.WithLease(lease))
}

// Do is that of a Semaphore.
func (s *PermitSemaphore) Do(ctx context.Context, n int, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	return s.of().during(ctx, n, fn, opts)
}

// AddPermits raises the semaphore's size, or lowers it. It makes the semaphore if there is none.
func (s *PermitSemaphore) AddPermits(ctx context.Context, n int) error { return s.of().add(ctx, n) }

// Permits tells how many permits are free, which may be negative, and how many are held, by Go and Java processes alike.
// Their sum is the semaphore's size.
func (s *PermitSemaphore) Permits(ctx context.Context) (free, held int, err error) {
	return s.of().look(ctx, permitsLook)
}

// TrySetPermits sets the number of permits if nobody has, and tells whether it did. n is at least 1. After ErrUnavailable it may have been
// done, or may still be: look at Permits.
func (s *PermitSemaphore) TrySetPermits(ctx context.Context, n int) (bool, error) {
	return s.of().trySet(ctx, n)
}

// SetPermits makes n the semaphore's size, whatever it was; n is at least 1. Permits that are held count: with
// fewer than those, none is free until enough have come back.
func (s *PermitSemaphore) SetPermits(ctx context.Context, n int) error {
	p := s.of()
	if err := p.possible("set permits of", n, math.MaxInt32); err != nil {
		return err
	}
	_, err := engine.ExecIdempotent(ctx, p.one, "set permits of", false, func(key, publish, receipt string) script.Op {
		return sizing(key, n, publish, receipt)
	})
	return err
}

// Release gives permits back by their ids, whoever took them: Java's ids, or what Owner told. Each argument
// may have several, with commas between them. What is held is given back in any case; ErrNotHeld if any was not, because it was
// given back before or its lease has run out. The hold that had a permit, if there is one, learns of it at its next renewal.
// With no id, a malformed id or more than 1000 ids, it fails and releases nothing.
// It works with a ctx that has ended, as Unlock does.
func (s *PermitSemaphore) Release(ctx context.Context, ids ...string) error {
	p := s.of()
	var all strings.Builder
	for _, some := range ids {
		bytes, ok := raw(some)
		if !ok {
			return fmt.Errorf("release permits of %q: holdfast: invalid permit ID %.80q: must be 32 hexadecimal digits", p.name, some)
		}
		all.WriteString(bytes)
	}
	n := all.Len() / idLength
	if n == 0 {
		return fmt.Errorf("release permits of %q: holdfast: no permit ID was given", p.name)
	}
	if err := p.possible("release permits of", n, mostIDs); err != nil {
		return err
	}
	if ctx != nil {
		ctx = context.WithoutCancel(ctx)
	}
	v, err := engine.ExecIdempotent(ctx, p.one, "release permits of", true, func(key, publish, receipt string) script.Op {
		return script.Op{
			Script: permitsRelease, Keys: []string{key, keys.PermitTimeouts(key), receipt},
			Args: []any{all.String(), publish, keys.SemaphoreChannel(key), 1},
			Cost: n / idsAtOnce,
		}
	})
	if err == nil && v != nil && v[0] == -1 { // nil: given back, and the log says that nobody could be told
		err = &locking.LockError{Op: "release permits of", Name: p.name, Err: fmt.Errorf("%w: %d of %d", locking.ErrNotHeld, v[1], n)}
	}
	return err
}

func (s *PermitSemaphore) of() *pool {
	if s == nil || s.pool == nil {
		return NewPermits(nil, "", "").pool
	}
	return s.pool
}

// A pool is what both semaphores are.
type pool struct {
	engine  *engine.Engine
	name    string
	key     string
	options locking.LockOptions
	one     *engine.Lock // a permit, as most want it

	most    int // that one call may take
	driver  func(permits) engine.Driver
	holders func(key string) string // the sorted set of those who have some
	weighty int                     // 1: each has an entry for all of his; 0: an entry is one permit
}

func newPool(e *engine.Engine, name, key string, kind pool, opts []locking.LockOption) *pool {
	p := &kind
	p.engine, p.name, p.key = e, name, key
	p.options = locking.NewLockOptions("a semaphore", []string{"WithInitialPermits", "WithPolling", "WithRenewedLease"}, opts...)
	p.one = p.lock(1)
	return p
}

// lock is what n permits are to the engine.
func (p *pool) lock(n int) *engine.Lock {
	some := permits{n: n, initial: p.options.InitialPermits}
	if p.engine != nil {
		some.telling = p.engine.PublishMode
	}
	return p.engine.NewLock(p.driver(some), p.name, p.key, p.options)
}

// possible refuses a number of permits that makes no sense.
func (p *pool) possible(deed string, n, most int) error {
	if n < 1 || n > most {
		return fmt.Errorf("%s %q: holdfast: the number of permits must be between 1 and %d, got %d", deed, p.name, most, n)
	}
	return nil
}

// acquire takes n permits.
func (p *pool) acquire(ctx context.Context, n int, opts []locking.AcquireOption) (locking.Hold, error) {
	if err := p.possible("acquire", n, p.most); err != nil {
		return nil, err
	}
	l := p.one
	if n > 1 {
		l = p.lock(n)
	}
	return l.Lock(ctx, opts...)
}

func (p *pool) during(ctx context.Context, n int, fn func(context.Context) error, opts []locking.AcquireOption) error {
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
		return fmt.Errorf("add permits to %q: holdfast: at most %d permits can be added or removed, got %d", p.name, math.MaxInt32, n)
	}
	_, err := p.set(ctx, "add permits to", n, onTop)
	return err
}

func (p *pool) trySet(ctx context.Context, n int) (bool, error) {
	if err := p.possible("set permits of", n, math.MaxInt32); err != nil {
		return false, err
	}
	return p.set(ctx, "set permits of", n, ifNone)
}

func (p *pool) set(ctx context.Context, deed string, n, how int) (done bool, err error) {
	v, err := engine.ExecIdempotent(ctx, p.one, deed, false, func(key, publish, receipt string) script.Op {
		return setting(key, p.holders(key), n, p.weighty, how, publish, receipt)
	})
	return err == nil && v[1] == 1, err
}

func (p *pool) look(ctx context.Context, verb *script.Script) (free, held int, err error) {
	v, err := engine.Query(ctx, p.one, "inspect", func(key string) script.Op {
		return looking(verb, key, p.holders(key))
	})
	if err != nil {
		return 0, 0, err
	}
	return int(v[0]), int(v[1]), nil
}
