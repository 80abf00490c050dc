package engine

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// This file keeps long work from starting too late at an overloaded lock.
//
// The oldest waiter of such a lock is about to time out. If its work takes over a second, it is
// interrupted, and the lock is useless for that second and for LongDelay. The next waiter is
// then just as old, and hardly any call is served.
//
// A client therefore remembers a function whose last runs under a lock have all been that long.
// Once it has also seen such work interrupted under contention, the function's calls leave the
// queue when they have less time left than the work has recently taken, and sit out the rest.
// Without a deadline, a call is expected to last as long as the oldest one that was canceled. If
// it outlives that, it waits again. Each call can wait for a quarter of its time.
//
// If the next run would have been shorter, a call fails that could have succeeded. So one short
// run ends the rule, whatever its result, and only the function's own runs keep it in force.
//
// Exclusion does not depend on this rule, because it only ends a wait.

const (
	minLongRuns = 2               // a single one may have hung
	paceMemory  = 2 * time.Minute // after the last long run
	maxPaces    = 1024            // for one client
)

// A paceKey identifies a kind of work: a function's code, under one lock.
type paceKey struct {
	lock string
	code uintptr
}

// A pace is what a client knows of one kind of work. The zero value stands for nothing.
type pace struct {
	longRuns   int // in a row
	lastRun    time.Time
	needs      time.Duration // at least protectedWork
	overloaded bool          // long work was interrupted while a call had to wait
	canceledAt time.Duration // the highest age at which a call was canceled; 0 if unknown
}

func (p pace) isOld() bool { return time.Since(p.lastRun) > paceMemory }

// paces has the recent long work of one client's contended locks.
type paces struct {
	used  atomic.Bool // byKey is not empty; other clients take no mutex
	mu    sync.Mutex
	byKey map[paceKey]pace
}

// updatePace applies change to the work's pace, if it has one or create is set, and returns the
// result.
func (w *Work) updatePace(create bool, change func(*pace)) pace {
	all := w.paces
	if all == nil || !create && !all.used.Load() {
		return pace{}
	}
	key := paceKey{w.lockName, reflect.ValueOf(w.Func).Pointer()}
	all.mu.Lock()
	defer all.mu.Unlock()
	p := all.byKey[key]
	if p.isOld() {
		p = pace{}
	}
	if p.longRuns > 0 || create {
		change(&p)
	}
	if delete(all.byKey, key); p.longRuns > 0 {
		if len(all.byKey) >= maxPaces {
			maps.DeleteFunc(all.byKey, func(_ paceKey, p pace) bool { return p.isOld() })
		}
		if all.byKey == nil || len(all.byKey) >= maxPaces {
			all.byKey = map[paceKey]pace{}
		}
		all.byKey[key] = p
	}
	all.used.Store(len(all.byKey) > 0)
	return p
}

// recordRun records work that began at the given time and has just ended.
func (w *Work) recordRun(began time.Time, interrupted, canceled bool) {
	worked := time.Since(began)
	isLong, hasWaited := worked >= protectedWork, began.Sub(w.Called) > backend.FirstAttemptLimit
	w.updatePace(isLong && hasWaited, func(p *pace) {
		if !isLong {
			*p = pace{}
			return
		}
		p.longRuns, p.lastRun, p.needs = p.longRuns+1, time.Now(), max(p.needs, protectedWork)
		if !interrupted { // or its length is unknown; the margin allows for the acquire
			p.needs = max(worked+worked/16, p.needs-p.needs/8)
		}
		p.overloaded = p.overloaded || interrupted && hasWaited
		if canceled && worked > protectedWork+maxTimerSlack { // or the protection hides its time
			p.canceledAt = max(p.canceledAt, time.Since(w.Called))
		}
	})
}

// recordFailure records the error of an acquire.
func (w *Work) recordFailure(err error) {
	w.updatePace(false, func(p *pace) {
		if left, _ := backend.DelayLeft(err); left > shortDelay {
			p.overloaded = true
		}
		if errors.Is(err, context.Canceled) {
			p.canceledAt = max(p.canceledAt, time.Since(w.Called))
		}
	})
}

// Pace returns the context with which the work first tries to acquire the named lock, whose
// first client is e. That is ctx, or one that ends sooner. The caller must then call EndWait.
// isFair reports whether the call would lose its place in a fair queue by waiting again.
func (w *Work) Pace(ctx context.Context, e *Engine, name string, isFair func() bool) (paced context.Context, cancel func()) {
	if ctx == nil || e == nil || !w.Options.Protected || ctx.Done() == nil {
		return ctx, nil
	}
	w.paces, w.lockName = &e.paces, name
	p := w.updatePace(false, func(*pace) {})
	if p.longRuns < minLongRuns || !p.overloaded {
		return ctx, nil
	}
	allowed, rejoins := p.canceledAt, p.canceledAt+p.canceledAt/8
	if deadline, limited := ctx.Deadline(); limited {
		allowed, rejoins = time.Until(deadline), never
	} else if isFair() {
		return ctx, nil
	}
	wait := max(allowed-p.needs, allowed/4)
	if p.needs >= allowed || w.Options.Bounded && w.Options.Wait <= wait {
		return ctx, nil
	}
	w.backend, w.rejoins = e.Backend, rejoins
	return context.WithTimeout(ctx, wait)
}

// EndWait handles the result of an acquire, for which Pace has returned cancel. It returns the
// error of the call, unless the caller has to acquire again with ctx and the new w.Options.
func (w *Work) EndWait(ctx context.Context, cancel func(), err error) (again bool, _ error) {
	if cancel != nil {
		cancel()
	}
	if err == nil || w.paces == nil {
		return false, err
	}
	var failure *locking.LockError
	if cancel != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) && errors.As(err, &failure) {
		if again, failure.Err = w.sitOut(ctx, failure.Err); again {
			if w.Options.Bounded {
				w.Options.Wait = max(w.Options.Wait-time.Since(w.Called), 0).Truncate(time.Millisecond)
			}
			return true, nil
		}
	}
	w.recordFailure(err)
	return false, err
}

// sitOut sleeps until the call's context or wait ends, and returns its error, given that of the
// shortened wait. The call must wait again after an outage, or if it is more patient than expected.
func (w *Work) sitOut(ctx context.Context, err error) (again bool, _ error) {
	left, isDelay := backend.DelayLeft(err)
	if !isDelay && !errors.Is(err, locking.ErrNotAcquired) {
		return true, err
	}
	// These omit the error of the shortened context.
	if err = backend.BusyError(time.Time{}, "the lock was busy until too little time was left for the work"); isDelay {
		err = backend.DelayError(time.Now().Add(left))
	}
	until := w.rejoins
	if w.Options.Bounded {
		until = min(until, w.Options.Wait)
	}
	switch w.backend.Sleep(ctx, max(until-time.Since(w.Called), 0), w.backend.Closed); {
	case w.backend.Running.Err() != nil:
		return false, locking.ErrClosed
	case ctx.Err() != nil, until < w.rejoins: // or the wait has ended
		return false, backend.WithContextError(ctx, err)
	}
	w.updatePace(false, func(p *pace) { p.canceledAt = 0 })
	return true, err
}
