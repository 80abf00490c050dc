package holding

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// A WorkHold is a hold under which the application's work runs: a Hold, or that of a multi or
// quorum lock.
type WorkHold interface {
	locking.Hold
	// WorkContext is SetWork and Context for a new hold.
	WorkContext(w *Work, parent context.Context) context.Context
	// SetWork lets Close find w through the hold.
	SetWork(w *Work)
	// Work returns the argument of SetWork, or nil.
	Work() *Work
	// FixedEnd returns when the hold expires because it is not renewed, or the zero time.
	FixedEnd() time.Time
	// DelayRelease keeps the hold's exclusive locks taken for delay from now, even after Unlock.
	DelayRelease(delay time.Duration)
	// AfterEnd calls fn when the hold ends, unless stop has been called. It does so just after
	// it has canceled the contexts that the hold has now, of which there must be one. If the
	// hold has already ended, it only returns the cause.
	AfterEnd(fn func(cause error)) (stop func(), ended error)
	// SetSection makes the hold leave s when it ends. Call it before the hold is shared.
	SetSection(s *Section)
	// Section returns the argument of SetSection, or nil.
	Section() *Section
}

var _ WorkHold = (*Hold)(nil)

// A Work is a running function of Do or Lead whose caller's context can end.
type Work struct {
	backend.Work
	goroutine  int64
	protection protection
	owner      ownerContext // backs the context of a single lock's hold, to save an allocation
}

// BeginWork returns the Work of the current goroutine. Unless protectedUntil is zero, the
// caller's context cannot interrupt it before that time. The caller must call End.
func BeginWork(callerDone <-chan struct{}, protectedUntil time.Time) *Work {
	w := &Work{goroutine: callsite.GoroutineID()}
	w.CallerDone, w.protection.until = callerDone, protectedUntil
	w.Pending.Add()
	return w
}

// End records that the function has returned and its hold has been unlocked.
func (w *Work) End() {
	w.protection.stop()
	w.Pending.Remove()
}

// Reprieve returns the end of the protection if only that keeps w running, and otherwise false.
// w may be nil.
func (w *Work) Reprieve() (until time.Time, ok bool) {
	if w == nil {
		return until, false
	}
	return w.protection.until, backend.IsClosed(w.CallerDone) && time.Now().Before(w.protection.until)
}

// AppendWork is called by backend.Backend.Close.
func (o *Owner) AppendWork(all []*backend.Work) []*backend.Work {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, h := range o.holds {
		if h.work != nil && h.work.goroutine != callsite.GoroutineID() {
			all = append(all, &h.work.Work)
		}
	}
	return all
}

// SetWork implements WorkHold.
func (h *Hold) SetWork(w *Work) {
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	h.work = w
}

// Work implements WorkHold.
func (h *Hold) Work() *Work {
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	return h.work
}

// FixedEnd implements WorkHold.
func (h *Hold) FixedEnd() time.Time {
	o := h.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.endCause != nil || o.wantsRenewal(o.trustedUntil) {
		return time.Time{}
	}
	return o.trustedUntil
}

// WorkContext implements WorkHold.
func (h *Hold) WorkContext(w *Work, parent context.Context) context.Context {
	h.SetWork(w)
	h.MarkInUse()
	_ = h.owner.EndCause() // checks the clock
	w.owner, w.protection.watchdog = h.newOwnerContext(parent), h.owner.backend.Watchdog
	return h.lifecycle.WorkContext(&h.owner.mu, w, &w.owner)
}

// WorkContext is Context for the work w. parent must be the hold's Carrier.
func (l *Lifecycle) WorkContext(mu *sync.Mutex, w *Work, parent context.Context) context.Context {
	if w.protection.until.IsZero() {
		return l.Context(mu, parent)
	}
	w.protection.Context = parent
	_, outer := parent.(Carrier).Hold()
	ctx, cancel := w.protection.start(outer)
	if _, cause := l.register(mu, cancel); cause != nil {
		cancel(l.Cause(mu)) // after the warning, like the other contexts
	}
	return ctx
}

// Detach returns a context with the values of ctx that is canceled only if a hold that ctx
// carries is lost, or its client is closed. The caller must call stop.
func Detach(ctx context.Context) (detached context.Context, stop func()) {
	carrier := CarrierOf(ctx)
	if carrier == nil {
		return context.WithoutCancel(ctx), func() {}
	}
	detached, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unlessUnlocked := func(cause error) {
		if !errors.Is(cause, locking.ErrUnlocked) {
			cancel(cause)
		}
	}
	var stops []func()
	for h := range CarriedHolds(carrier) {
		if stop, ended := h.AfterEnd(unlessUnlocked); ended != nil {
			unlessUnlocked(ended)
		} else {
			stops = append(stops, stop)
		}
	}
	return detached, func() {
		for _, stop := range stops {
			stop()
		}
		cancel(nil)
	}
}

// AfterEnd implements WorkHold.
func (h *Hold) AfterEnd(fn func(cause error)) (stop func(), ended error) {
	_ = h.owner.EndCause() // checks the clock
	return h.lifecycle.AfterEnd(&h.owner.mu, fn)
}

// AfterEnd implements the method of WorkHold.
func (l *Lifecycle) AfterEnd(mu *sync.Mutex, fn func(cause error)) (stop func(), ended error) {
	c, cause := l.register(mu, fn)
	if cause != nil {
		return nil, l.Cause(mu)
	}
	return func() { l.unregister(mu, c) }, nil
}
