package locktest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A Ledger records the holds of a test's locks, and fails the test if two owners trust
// the same lock at the same time. It does not check whether a hold ends too early.
type Ledger struct {
	t testing.TB

	mu    sync.Mutex
	holds map[string][]*entry
	freed map[string]bool // names that were force-unlocked or deleted, which holders detect later
}

// NewLedger returns an empty ledger.
func NewLedger(t testing.TB) *Ledger {
	return &Ledger{t: t, holds: map[string][]*entry{}, freed: map[string]bool{}}
}

// Watch returns a lock whose holds are recorded under name, except for those of Do.
func (l *Ledger) Watch(name string, lock holdfast.Lock) holdfast.Lock {
	return watchedLock{lock: lock, ledger: l, name: name}
}

// allowOverlap stops checking a name, because the test removes its key on purpose.
func (l *Ledger) allowOverlap(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freed[name] = true
}

// record adds a hold and checks that no earlier hold is still trusted. It adds the hold
// first, so that at least one of two concurrent calls sees the other.
func (l *Ledger) record(name string, h holdfast.Hold) holdfast.Hold {
	e := &entry{Hold: h}
	l.mu.Lock()
	before := l.holds[name]
	l.holds[name] = append(before[:len(before):len(before)], e)
	freed := l.freed[name]
	l.mu.Unlock()
	if freed || h.Count() > 1 { // a reentry shares its outer hold's owner, which was checked
		return e
	}
	for _, other := range before {
		if other.trusted() && e.trusted() {
			l.t.Errorf("%s: got two trusted owners (%s and %s) for %v, want one", name, h.Owner(), other.Owner(), overlapDuration(e, other))
		}
	}
	return e
}

// overlapDuration measures how long both holds stay trusted, up to a second.
func overlapDuration(a, b *entry) time.Duration {
	start := time.Now()
	for a.trusted() && b.trusted() && time.Since(start) < time.Second {
		time.Sleep(100 * time.Microsecond)
	}
	return time.Since(start)
}

// An entry is a hold in a ledger.
type entry struct {
	holdfast.Hold
	unlocking atomic.Bool // Unlock was called
}

// trusted reports whether the hold was certainly trusted at some moment during the call.
func (e *entry) trusted() bool { return e.Err() == nil && !e.unlocking.Load() }

func (e *entry) Unlock(ctx context.Context) error {
	e.unlocking.Store(true)
	return e.Hold.Unlock(ctx)
}

type lock = holdfast.Lock // embedded under this name, since Lock is a method

// A watchedLock records its holds in a ledger.
type watchedLock struct {
	lock
	ledger *Ledger
	name   string
}

func (w watchedLock) Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return w.record(w.lock.Lock(ctx, opts...))
}

func (w watchedLock) TryLock(ctx context.Context, wait, lease time.Duration) (holdfast.Hold, error) {
	return w.record(w.lock.TryLock(ctx, wait, lease))
}

func (w watchedLock) record(h holdfast.Hold, err error) (holdfast.Hold, error) {
	if err != nil {
		return h, err
	}
	return w.ledger.record(w.name, h), nil
}

func (w watchedLock) ForceUnlock(ctx context.Context) (bool, error) {
	w.ledger.allowOverlap(w.name)
	return w.lock.ForceUnlock(ctx)
}
