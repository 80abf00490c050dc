package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// This file has how a call leaves the queue under the rule in do_pace.go, and when it returns.
//
// It gives way only to other long work, so it keeps its place if the lock has just changed hands
// quickly. It waits again if that happens later, if the lock has time to spare, if a shorter run
// changes the estimate, if it outlives its expected cancellation, or if Redis fails. One call for
// each function watches the lock, and the others follow it in turn.

// A lock has time to spare once idleChecks queries have found it free. Under overload, a call
// with enough time usually arrives before that.
const (
	idleChecks   = 4
	idleInterval = 150 * time.Millisecond
	lastCheck    = 2 * idleInterval // before the end of a call
	minInterval  = 10 * time.Millisecond
)

// errGaveWay ends the wait of a call that leaves the queue.
var errGaveWay = errors.New("holdfast: too little time is left for the work")

// A pacedContext reports errGaveWay as a deadline, because the error of a canceled call does not
// say whether the lock was busy.
type pacedContext struct{ context.Context }

func (c pacedContext) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == errGaveWay {
		return context.DeadlineExceeded
	}
	return err
}

// leaveAfter returns a context that ends after wait, if the call must then give way. For the last
// protectedWork before that, the call watches the lock, or waits for its turn to.
func (w Work) leaveAfter(ctx context.Context, wait time.Duration, watcher chan struct{}) (context.Context, func()) {
	paced, cancel := context.WithCancelCause(ctx)
	watching, stopWatching := context.WithTimeout(paced, wait)
	watch := time.AfterFunc(wait-protectedWork, func() {
		select {
		case watcher <- struct{}{}:
			defer func() { <-watcher }()
		case <-watching.Done():
			return
		}
		for turns := (turnWatch{work: &w}); ; {
			if _, err := turns.isFree(watching); err != nil || !w.backend.Sleep(watching, idleInterval, w.backend.Closed) {
				return
			}
		}
	})
	leave := time.AfterFunc(wait, func() {
		if w.mustGiveWay() {
			cancel(errGaveWay)
		}
	})
	return pacedContext{paced}, func() { watch.Stop(); leave.Stop(); stopWatching(); cancel(nil) }
}

// mustGiveWay reports whether the rule applies to the call now.
func (w *Work) mustGiveWay() bool {
	p := w.currentPace()
	return p.needs() >= max(w.allowed-time.Since(w.Called), 1) && time.Since(p.shortTurn) > protectedWork
}

// A turnWatch notices short turns at a lock from the ends of its leases.
type turnWatch struct {
	work             *Work
	leaseEnd, change time.Time
}

// isFree queries the lock, and records a short turn in the work's pace. The renewals of a lease
// of a few seconds look like short turns too, which merely suspends the rule.
func (t *turnWatch) isFree(ctx context.Context) (bool, error) {
	ttl, err := t.work.lock.RemainingTTL(ctx)
	if errors.Is(err, locking.ErrNotHeld) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	now := time.Now()
	// Between holders with equal leases, the end moves by the length of a turn.
	if moved := now.Add(ttl).Sub(t.leaseEnd); !t.leaseEnd.IsZero() && moved.Abs() > idleInterval/3 {
		if now.Sub(t.change) < protectedWork-2*idleInterval || 0 < moved && moved < protectedWork-2*minInterval {
			t.work.updatePace(false, func(p *pace) { p.shortTurn = now })
		}
		t.change = now
	}
	t.leaseEnd = now.Add(ttl)
	return false, nil
}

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
	turns := turnWatch{work: w}
	for checks := 0; w.mustGiveWay(); {
		if !w.backend.Sleep(ctx, min(idleInterval, max(time.Until(end)/2, minInterval)), w.backend.Closed) {
			return false
		}
		switch isFree, err := turns.isFree(ctx); {
		case err != nil && ctx.Err() != nil:
			return false
		case err != nil: // the other calls must report the outage too
			w.updatePace(false, func(p *pace) { p.overloaded = time.Time{} })
			return true
		case isFree:
			if checks++; checks == idleChecks || time.Until(end) < lastCheck {
				return true
			}
		}
	}
	return true
}
