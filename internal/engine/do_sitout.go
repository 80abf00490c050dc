package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// This file has what a call does after the rule in do_pace.go has made it leave the queue.
//
// It sits out only while other long work uses the lock. It waits again if the lock has time to
// spare or changes hands quickly, if a shorter run changes the estimate, if it outlives its
// expected cancellation, or if Redis fails. One call for each function watches the lock, and the
// others follow it in turn.

// A lock has time to spare once idleChecks queries have found it free. Under overload, a call
// with enough time usually arrives before that.
const (
	idleChecks   = 4
	idleInterval = 150 * time.Millisecond
	lastCheck    = 2 * idleInterval // before the end of a call
	shortTurn    = protectedWork * 3 / 4
)

// sitOut sleeps until the call's context or wait ends, and returns its error, given that of the
// shortened wait. It returns sooner if the call must wait again.
func (w *Work) sitOut(ctx context.Context, err error) (again bool, _ error) {
	left, isDelay := backend.DelayLeft(err)
	if !isDelay && !errors.Is(err, locking.ErrNotAcquired) {
		return true, err
	}
	delayEnd, until := time.Now().Add(left), w.rejoins
	if w.Options.Bounded {
		until = min(until, w.Options.Wait)
	}
	sitting, cancel := context.WithTimeout(ctx, until-time.Since(w.Called))
	defer cancel()
	rejoins := w.watchLock(sitting)
	if rejoins && w.polls { // calls that poll in lockstep are served one per interval
		end, _ := sitting.Deadline()
		w.backend.Sleep(sitting, rand.N(min(max(time.Until(end)/4, 1), time.Second)), w.backend.Closed)
	}
	// These omit the error of the shortened context.
	err = backend.BusyError(time.Time{}, "the lock was busy until too little time was left for the work")
	if isDelay && time.Since(delayEnd) < lastCheck {
		err = backend.DelayError(delayEnd)
	}
	switch {
	case w.backend.Running.Err() != nil:
		return false, locking.ErrClosed
	case rejoins && ctx.Err() == nil:
		return true, err
	case ctx.Err() != nil, until < w.rejoins: // or the wait has ended
		return false, backend.WithContextError(ctx, err)
	}
	w.updatePace(false, func(p *pace) { p.canceledAt = 0 })
	return true, err
}

// watchLock blocks until a call that sits out has no more reason to, and returns true. It returns
// false if ctx ends or the client is closed first.
func (w *Work) watchLock(ctx context.Context) (rejoins bool) {
	watcher := w.currentPace().watcher
	if watcher == nil {
		return true
	}
	select {
	case watcher <- struct{}{}:
		defer func() { <-watcher }()
	case <-ctx.Done():
		return false
	case <-w.backend.Closed:
		return false
	}
	end, _ := ctx.Deadline()
	var leaseEnd, turnBegan time.Time
	for free := 0; ; {
		if needs := w.currentPace().needs(); needs == 0 || needs < w.allowed-time.Since(w.Called) {
			return true
		}
		if !w.backend.Sleep(ctx, idleInterval, w.backend.Closed) {
			return false
		}
		switch ttl, err := w.lock.RemainingTTL(ctx); {
		case errors.Is(err, locking.ErrNotHeld):
			if free++; free == idleChecks || time.Until(end) < lastCheck {
				return true
			}
		case err == nil:
			// A later end of the lease means a new holder, or else a renewal, which is rare.
			now := time.Now()
			if !leaseEnd.IsZero() && now.Add(ttl).Sub(leaseEnd) > idleInterval/3 {
				if now.Sub(turnBegan) < shortTurn {
					return true
				}
				turnBegan = now
			}
			leaseEnd = now.Add(ttl)
		case ctx.Err() != nil:
			return false
		default: // the other calls must report the outage too
			w.updatePace(false, func(p *pace) { p.overloaded = time.Time{} })
			return true
		}
	}
}
