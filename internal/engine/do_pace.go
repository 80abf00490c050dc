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
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// This file keeps long work from starting too late at an overloaded lock.
//
// The oldest waiter of such a lock is about to time out. If its work takes over a second, it is
// interrupted, and the lock is useless for that second and for LongDelay. The next waiter is
// then just as old, and hardly any call is served.
//
// A client therefore remembers a function whose last runs under a lock have all been that long.
// After such work was interrupted under contention, the function's calls leave the queue when
// they have less time left than the work has recently needed, and sit out. Without a deadline, a
// call is expected to last as long as the oldest one that was canceled. Each call can wait for a
// quarter of its time.
//
// The next run may be shorter, so a call only gives way to others; see do_sitout.go.
//
// Exclusion does not depend on this rule, because it only interrupts a wait.

const (
	minLongRuns    = 2                // a single one may have hung
	overloadMemory = 2 * time.Minute  // after the last interruption
	paceMemory     = 10 * time.Minute // after the last long run; each of many clients has few
	maxPaces       = 1024             // for one client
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
	completed  [2]time.Duration // the lengths of the last successful runs
	overloaded time.Time        // when long work was last interrupted while a call had to wait
	shortTurn  time.Time        // when the lock last changed hands quickly
	canceledAt time.Duration    // the highest age at which a call was canceled; 0 if unknown
	watcher    chan struct{}    // full while a call watches the lock
}

func (p pace) isOld() bool { return time.Since(p.lastRun) > paceMemory }

// needs returns the time that a call must have left in order to wait, which is 0 unless the rule
// applies. The margin allows for the acquire.
func (p pace) needs() time.Duration {
	if p.longRuns < minLongRuns || time.Since(p.overloaded) > overloadMemory {
		return 0
	}
	longer := max(p.completed[0], p.completed[1])
	return max(longer+longer/16, protectedWork)
}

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
	key := paceKey{w.lock.Name(), reflect.ValueOf(w.Func).Pointer()}
	all.mu.Lock()
	defer all.mu.Unlock()
	p := all.byKey[key]
	if p.isOld() {
		p = pace{}
	}
	if create && p.watcher == nil {
		p.watcher = make(chan struct{}, 1)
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

func (w *Work) currentPace() pace { return w.updatePace(false, func(*pace) {}) }

// recordRun records work that began at the given time and has just ended.
func (w *Work) recordRun(began time.Time, failed, interrupted, canceled bool) {
	worked := time.Since(began)
	isLong, hasWaited := worked >= protectedWork, began.Sub(w.Called) > backend.FirstAttemptLimit
	w.updatePace(isLong && hasWaited, func(p *pace) {
		if !isLong {
			*p = pace{}
			return
		}
		p.longRuns, p.lastRun = p.longRuns+1, time.Now()
		switch {
		case interrupted && hasWaited:
			p.overloaded = p.lastRun
		case !interrupted && !failed:
			p.completed = [2]time.Duration{worked, p.completed[0]}
		}
		if canceled && worked > protectedWork+maxTimerSlack { // or the protection hides its time
			p.canceledAt = max(p.canceledAt, time.Since(w.Called))
		}
	})
}

// recordFailure records the error of an acquire.
func (w *Work) recordFailure(err error) {
	w.updatePace(false, func(p *pace) {
		if left, _ := backend.DelayLeft(err); left > shortDelay {
			p.overloaded = time.Now()
		}
		if errors.Is(err, context.Canceled) {
			p.canceledAt = max(p.canceledAt, time.Since(w.Called))
		}
	})
}

// Pace returns the context with which the work first tries to acquire l, whose first client is
// e. That is ctx, or one that ends sooner. The caller must then call EndWait. anyMember reports
// whether l or one of its members passes a test.
func (w *Work) Pace(ctx context.Context, e *Engine, l locking.Lock, anyMember func(func(*holding.Resource) bool) bool) (paced context.Context, cancel func()) {
	if ctx == nil || e == nil || !w.Options.Protected {
		return ctx, nil
	}
	w.paces, w.lock = &e.paces, l
	p := w.currentPace()
	// A nested call may be a reentry, for which the lock is never free.
	if p.needs() == 0 || ctx.Done() == nil || holding.CarrierOf(ctx) != nil {
		return ctx, nil
	}
	allowed, rejoins := p.canceledAt, p.canceledAt+p.canceledAt/8
	if deadline, limited := ctx.Deadline(); limited {
		allowed, rejoins = time.Until(deadline), never
	} else if anyMember(isFair) || w.Options.Bounded && w.Options.Wait <= rejoins {
		return ctx, nil // a more patient call would have lost its place, or its whole wait
	}
	wait := max(allowed-p.needs(), allowed/4)
	if p.needs() >= allowed || w.Options.Bounded && w.Options.Wait <= wait {
		return ctx, nil
	}
	w.backend, w.allowed, w.rejoins, w.polls = e.Backend, allowed, rejoins, anyMember(isPolling)
	return w.leaveAfter(ctx, wait, p.watcher)
}

func isFair(r *holding.Resource) bool    { return r.Fair }
func isPolling(r *holding.Resource) bool { return r.Polling != nil }

// EndWait handles the result of an acquire, for which Pace has returned paced and cancel. It returns
// the error of the call, unless the caller has to acquire again with ctx and the new w.Options.
func (w *Work) EndWait(ctx, paced context.Context, cancel func(), err error) (again bool, _ error) {
	gaveWay := false
	if cancel != nil {
		gaveWay = context.Cause(paced) == errGaveWay
		cancel()
	}
	if err == nil || w.paces == nil {
		return false, err
	}
	var failure *locking.LockError
	if gaveWay && isContextError(err) && errors.As(err, &failure) {
		if again, failure.Err = w.sitOut(ctx, failure.Err); again {
			if w.Options.Bounded { // a wait of 0 would not limit its attempt
				w.Options.Wait = max(w.Options.Wait-time.Since(w.Called), time.Millisecond).Truncate(time.Millisecond)
			}
			return true, nil
		}
	}
	w.recordFailure(err)
	return false, err
}
