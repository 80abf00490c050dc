package holding

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/watchdog"
)

// A protection is the parent of a work's context. It passes on the end of the caller's
// context, but not before a given time.
//
// It never prolongs the trust in a lock. The work's own hold cancels the context directly, and
// so does a hold that the caller's context carries; see enclosingHoldEnded. Meanwhile the
// watchdog renews the lock as for any other work.
//
// Its only child is that context, which registers through AfterFunc. That costs no goroutine,
// and the child gets the caller's own error and cause.
type protection struct {
	context.Context // the caller's, with the hold's owner; based on a relay.Context
	until           time.Time
	propagate       func() // cancels the child like the caller's context

	watchdog *watchdog.Watchdog // times the protection without an allocation; nil if timer does
	entry    watchdog.Entry
	timer    *time.Timer
	stops    []func() // for the enclosing holds

	mu         sync.Mutex
	stopped    bool
	stopFollow func() bool // nil until the protection has ended
}

// neverDone makes package context use AfterFunc, which it skips for a nil channel.
var neverDone = make(chan struct{})

// Done implements context.Context.
func (*protection) Done() <-chan struct{} { return neverDone }

// Deadline implements context.Context.
func (p *protection) Deadline() (time.Time, bool) {
	deadline, limited := p.Context.Deadline()
	if limited {
		deadline = later(deadline, p.until)
	}
	return deadline, limited
}

// AfterFunc receives the child's registration, which only stop undoes.
func (p *protection) AfterFunc(propagate func()) func() bool {
	p.propagate = propagate
	return func() bool { return false }
}

// start returns the work's context. outer is the carrier of the caller's context. The caller
// must call stop.
func (p *protection) start(outer Carrier) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(p)
	for h := range CarriedHolds(outer) {
		stop, ended := h.AfterEnd(func(cause error) { p.enclosingHoldEnded(cancel, cause) })
		if ended == nil {
			p.stops = append(p.stops, stop)
		} else if backend.IsClosed(p.Context.Done()) {
			cancel(ended)
		}
	}
	if p.watchdog != nil {
		watchdog.ScheduleTimer(p.watchdog, &p.entry, p, p.until)
	} else {
		p.timer = time.AfterFunc(time.Until(p.until), p.follow)
	}
	return ctx, cancel
}

// enclosingHoldEnded cancels the work before that hold's lock is released, if its end has
// reached the caller's context. Otherwise context.WithoutCancel is in between, or a context of
// the application's own type, which takes a moment.
func (p *protection) enclosingHoldEnded(cancel context.CancelCauseFunc, cause error) {
	if backend.IsClosed(p.Context.Done()) {
		cancel(cause)
	} else {
		p.Fire()
	}
}

// Fire ends the protection. It implements watchdog.Timer, and so must not call the caller's
// context itself.
func (p *protection) Fire() { go p.follow() }

// follow makes the work's context end with the caller's from now on.
func (p *protection) follow() {
	stopFollow := context.AfterFunc(p.Context, p.propagate)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped || p.stopFollow != nil {
		stopFollow()
	} else {
		p.stopFollow = stopFollow
	}
}

// stop releases the resources of a protection, if it was started.
func (p *protection) stop() {
	if p.timer != nil {
		p.timer.Stop()
	} else if p.watchdog != nil {
		p.watchdog.Remove(&p.entry)
	}
	for _, stop := range p.stops {
		stop()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped = true; p.stopFollow != nil {
		p.stopFollow()
	}
}
