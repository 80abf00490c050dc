package holding

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/locking"
)

// A WorkHold is a hold under which the application's work runs: a Hold, or that of a multi or
// quorum lock.
type WorkHold interface {
	locking.Hold
	// DelayRelease keeps the hold's exclusive locks taken for delay from now, even after Unlock.
	DelayRelease(delay time.Duration)
	// WorkTimes returns those of the hold's client.
	WorkTimes() *WorkTimes
	// CancelOnLoss calls cancel when the hold ends, unless it was unlocked or stop has been
	// called. It does so together with the cancellation of the hold's contexts.
	CancelOnLoss(cancel context.CancelCauseFunc) (stop func())
	// SetSection makes the hold leave s when it ends. Call it before the hold is shared.
	SetSection(s *Section)
	// Section returns the argument of SetSection, or nil.
	Section() *Section
}

var _ WorkHold = (*Hold)(nil)

// Detach returns a context with the values of ctx that is canceled only if a hold that ctx
// carries is lost, or its client is closed. The caller must call stop.
func Detach(ctx context.Context) (detached context.Context, stop func()) {
	carrier := CarrierOf(ctx)
	if carrier == nil {
		return context.WithoutCancel(ctx), func() {}
	}
	detached, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	var stops []func()
	for h := range CarriedHolds(carrier) {
		stops = append(stops, h.CancelOnLoss(cancel))
	}
	return detached, func() {
		for _, stop := range stops {
			stop()
		}
		cancel(nil)
	}
}

// CancelOnLoss implements WorkHold.
func (h *Hold) CancelOnLoss(cancel context.CancelCauseFunc) (stop func()) {
	_ = h.owner.EndCause() // checks the clock
	return h.lifecycle.CancelOnLoss(&h.owner.mu, cancel)
}

// CancelOnLoss implements the method of WorkHold for a hold that already has a context.
func (l *Lifecycle) CancelOnLoss(mu *sync.Mutex, cancel context.CancelCauseFunc) (stop func()) {
	unlessUnlocked := func(cause error) {
		if !errors.Is(cause, locking.ErrUnlocked) {
			cancel(cause)
		}
	}
	c, cause := l.register(mu, unlessUnlocked)
	if cause != nil {
		unlessUnlocked(l.Cause(mu))
	}
	return func() { l.unregister(mu, c) }
}

// WorkTimes implements WorkHold.
func (h *Hold) WorkTimes() *WorkTimes { return h.owner.Resource.Client.WorkTimes() }
