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
// A client therefore remembers a function whose long work was interrupted under a lock. Its next
// calls there leave the queue when they have less time left than that work has recently taken,
// and sit out the rest. Without a deadline, a call is expected to last as long as the oldest one
// that was canceled. If it outlives that, it waits again. So no call fails sooner than it would
// have, and each can wait for a quarter of its time. The client forgets the function when that
// takes less than a second, or when no call has run out of time for paceMemory.
//
// Exclusion does not depend on this rule, because it only ends a wait.

const (
	paceMemory = time.Minute
	maxPaces   = 1024 // for one client
)

// A paceKey identifies a kind of work: a function's code, under one lock.
type paceKey struct {
	lock string
	code uintptr
}

// A pace is what a client knows of one kind of work. The zero value stands for nothing.
type pace struct {
	needs      time.Duration // at least protectedWork
	canceledAt time.Duration // the highest age at which a call was canceled; 0 if unknown
	timedOut   time.Time     // when a call last ran out of time
}

func (p pace) isOld() bool { return time.Since(p.timedOut) > paceMemory }

// paces has the long work of one client that was recently interrupted.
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
	if p.needs > 0 || create {
		change(&p)
	}
	if delete(all.byKey, key); p.needs >= protectedWork {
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

// recordTimeout records that the call has run out of time. isLong means that it has seen the
// interruption of work of over a second, whose length is unknown, because it may have hung.
func (w *Work) recordTimeout(isLong, canceled bool) {
	w.updatePace(isLong, func(p *pace) {
		if p.needs, p.timedOut = max(p.needs, protectedWork), time.Now(); canceled {
			p.canceledAt = max(p.canceledAt, time.Since(w.Called))
		}
	})
}

// recordSuccess records how long the work has taken. The margin allows for the acquire.
func (w *Work) recordSuccess(worked time.Duration) {
	w.updatePace(false, func(p *pace) { p.needs = max(worked+worked/16, p.needs-p.needs/8) })
}

// Pace returns the context with which the work first tries to acquire the named lock, whose
// first client is e. That is ctx, or one that ends sooner. The caller must then call EndWait.
func (w *Work) Pace(ctx context.Context, e *Engine, name string) (paced context.Context, cancel func()) {
	if ctx == nil || e == nil || !w.Options.Protected || ctx.Done() == nil {
		return ctx, nil
	}
	w.paces, w.lockName = &e.paces, name
	p := w.updatePace(false, func(*pace) {})
	if p.needs == 0 {
		return ctx, nil
	}
	allowed, rejoins := p.canceledAt, p.canceledAt+p.canceledAt/8
	if deadline, limited := ctx.Deadline(); limited {
		allowed, rejoins = time.Until(deadline), never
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
	left, isDelay := backend.DelayLeft(err)
	var failure *locking.LockError
	if cancel != nil && errors.Is(err, context.DeadlineExceeded) && errors.As(err, &failure) {
		if again, failure.Err = w.sitOut(ctx, failure.Err); again {
			return true, nil
		}
	}
	if canceled := errors.Is(err, context.Canceled); canceled || isDelay || errors.Is(err, locking.ErrNotAcquired) {
		w.recordTimeout(left > shortDelay, canceled)
	}
	return false, err
}

// sitOut sleeps until the call would have failed anyway, and returns its error, given that of the
// shortened wait. If the call turns out to be more patient than expected, it must wait again.
func (w *Work) sitOut(ctx context.Context, err error) (again bool, _ error) {
	until := w.rejoins
	if w.Options.Bounded {
		until = min(until, w.Options.Wait)
	}
	switch w.backend.Sleep(ctx, max(until-time.Since(w.Called), 0), w.backend.Closed); {
	case w.backend.Running.Err() != nil:
		return false, locking.ErrClosed
	case errors.Is(ctx.Err(), context.Canceled):
		return false, backend.ContextError(ctx)
	case ctx.Err() != nil:
		return false, err
	case until < w.rejoins: // the wait has ended
		return false, backend.MaskSentinel(context.DeadlineExceeded, err)
	}
	w.updatePace(false, func(p *pace) { p.canceledAt = 0 })
	if w.Options.Bounded {
		w.Options.Wait = max(w.Options.Wait-time.Since(w.Called), 0).Truncate(time.Millisecond)
	}
	return true, err
}
