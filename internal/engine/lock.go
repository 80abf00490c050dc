package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
)

// A Lock is what all kinds that are one key in Redis have in common. It is stateless; all its methods may be called at once.
type Lock struct {
	engine      *Engine
	resource    holding.Resource
	driver      Driver
	locker      LockDriver             // the driver, if it is one; its methods are called for no other
	sided       ReadWriteDriver        // the driver, if it is one
	polling     func() backoff.BackOff // of WithPolling
	waiterLease time.Duration          // of WithWaiterLease
	err         error                  // why no call can be made; told by the first one
}

var _ locking.Lock = (*Lock)(nil)

// NewLock makes the lock of that name, which Redis knows as key. What is not possible
// is told by its first call.
func (e *Engine) NewLock(d Driver, name, key string, options locking.LockOptions) *Lock {
	l := &Lock{engine: e, driver: d, polling: options.Polling, waiterLease: options.WaiterLease, err: options.Err}
	l.resource = holding.Resource{Name: name, Key: key, QueueName: waitline.Name{Key: key, Side: d.Side()}, Driver: d, Sharing: d.Sharing(), Lease: options.Lease, NoReentry: options.NoReentry}
	l.resource.Polling = options.Polling != nil
	l.locker, _ = d.(LockDriver)
	l.sided, _ = d.(ReadWriteDriver)
	if w, ok := d.(holding.WeightedDriver); ok {
		l.resource.Weight = w.Weight()
	}
	l.resource.OwnerIDs, _ = d.(holding.OwnerIDDriver)
	if e == nil {
		l.err = errors.New("holdfast: the client is nil")
		return l
	}
	l.resource.Client = e.Client
	if l.resource.Lease == 0 {
		l.resource.Lease = e.WatchdogTimeout
	}
	l.resource.ContextKey = holding.ContextKey{Backend: e.Backend, Key: key, Side: d.Side()}
	if err := e.checkKey(key); err != nil {
		l.err = err
	}
	if name == "" {
		l.err = fmt.Errorf("%w: it is empty", locking.ErrInvalidName)
	}
	if l.err == nil {
		e.use(d)
		e.PublishMode.SetSampleKey(key)
	}
	return l
}

func (e *Engine) checkKey(key string) error {
	switch {
	case key == "":
		return fmt.Errorf("%w: its key is empty", locking.ErrInvalidName)
	case len(key) > keys.MaxName:
		return fmt.Errorf("%w: it is %d bytes long, the maximum is %d", locking.ErrInvalidName, len(key), keys.MaxName)
	case e.PublishMode.IsCluster() && !keys.InOneSlot(key):
		return fmt.Errorf("%w: its braces do not form a hash tag, so on a cluster the key %q and its channel %q are in different slots",
			locking.ErrInvalidName, key, keys.Channel(key))
	}
	return nil
}

// Log tells the log of the lock's client.
func (l *Lock) Warn(message string, args ...any) { l.engine.Warn(message, args...) }

// Name tells the name as the caller gave it.
func (l *Lock) Name() string { return l.resource.Name }

// Lock acquires the lock in one of five ways. It re-enters where ctx carries an owner that has the lock; makes one
// attempt where the wait is 0; asks by a policy of the caller's; waits in the lock's queue in Redis; or waits in line with the
// other callers of this client.
func (l *Lock) Lock(ctx context.Context, opts ...locking.AcquireOption) (locking.Hold, error) {
	a := &acquisition{alone: true}
	outer, err := a.begin(l, ctx, ctx, opts...)
	if err != nil {
		return nil, &locking.LockError{Op: "acquire", Name: l.resource.Name, Err: err}
	}
	defer a.end() // also when a tracer panics, or the caller's ctx does
	var h *holding.Hold
	queue, queues := l.driver.(FairQueueDriver)
	for err = a.prepare(); h == nil && err == nil; outer = nil {
		switch {
		case outer != nil: // neither a hold nor an error: it has unlocked everything, so ctx names nobody any more
			h, err = a.reenter(outer)
		case a.single:
			h, err = a.once()
		case l.polling != nil:
			h, err = a.poll(l.polling())
		case queues:
			h, err = a.wait(a.takePlace(queue))
		default:
			// Crowds wait in becomeHead. It is called from here and not from deeper, so that a goroutine that does little
			// else makes do with the smallest stack, 2 KB: half of that is kept free, and a third of the rest is select's.
			if a.line = a.joinLine(); a.line.w.BecameHead != nil {
				a.line.becomeHead()
			}
			h, err = a.wait(a.line)
		}
	}
	if a.Tracer != nil {
		a.tell(h, err)
	}
	if err != nil {
		a.awaitCleanups()
		return nil, &locking.LockError{Op: "acquire", Name: l.resource.Name, Err: err}
	}
	return h, nil
}

// TryLock waits at most that long for another owner.
func (l *Lock) TryLock(ctx context.Context, wait, lease time.Duration) (locking.Hold, error) {
	return l.Lock(ctx, locking.WithWait(wait), locking.WithLease(lease))
}

// Do acquires the lock, runs fn with the hold's context and releases it.
func (l *Lock) Do(ctx context.Context, fn func(context.Context) error, opts ...locking.AcquireOption) error {
	if fn == nil {
		return NilFuncError(l.Name())
	}
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		return err
	}
	return RunAndUnlock(ctx, h, fn)
}

// NoFunc is the error of Do without a function.
func NilFuncError(name string) error { return fmt.Errorf("do %q: holdfast: fn is nil", name) }

// During runs fn with the hold's context and unlocks then, also when fn panics: the rest of Do.
func RunAndUnlock(ctx context.Context, h locking.Hold, fn func(context.Context) error) (err error) {
	defer func() {
		lost := h.Err()
		unlocked := h.Unlock(ctx)
		if !errors.Is(lost, locking.ErrLost) || errors.Is(unlocked, locking.ErrLost) {
			lost = nil // said already
		}
		if unlocked != nil || lost != nil {
			err = errors.Join(err, unlocked, lost)
		}
	}()
	return fn(h.Context(ctx))
}
