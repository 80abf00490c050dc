package engine

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/telemetry"
)

// This file makes a reentrant call wait for the other goroutines that share its hold. See
// holding.Section.

// sectionBusy is the cause in the error of a call whose wait ended behind such a goroutine.
const sectionBusy = "another reentrant call has its turn; this is normal for concurrent calls, but a nested call must use that hold's context"

// reenterInTurn is reenter for a call that first waits until o's other reentrant holds have
// ended, except for those in which it is nested.
func (a *acquisition) reenterInTurn(o *holding.Owner) (result outcome) {
	chain := o.Sections()
	if chain == nil {
		return a.reenter(o)
	}
	section := holding.NewSection(a.ctx, chain)
	if err := a.enter(a.waitCtx, section, a.span); err != nil {
		return failedWith(err)
	}
	defer func() { // also runs if the caller's tracer or back-off policy panics
		if result.hold != nil {
			result.hold.SetSection(section)
		} else {
			section.Leave()
		}
	}()
	return a.reenter(o)
}

// enter enters section before waitCtx is done, or returns the error of the call.
func (a *acquisition) enter(waitCtx context.Context, section *holding.Section, span telemetry.Acquire) error {
	if section.TryEnter() {
		return nil
	}
	a.meetObstacle(section)
	_, stays := a.delayPause()
	if !a.singleAttempt || stays {
		if a.singleAttempt {
			delayEnd, _ := a.stay.state()
			limited, cancel := context.WithDeadline(waitCtx, a.attemptAfter(delayEnd))
			defer cancel()
			waitCtx = limited
		}
		span.Waiting()
		a.limit.EndFirstAttempt()
		if section.Enter(waitCtx, a.backend.Closed) {
			return nil
		}
		a.meetObstacle(section)
	} else if section.TryEnter() { // the obstacle may have been a delay that has just ended
		return nil
	}
	if section.IsStalled() {
		return a.backend.FinalError(a.ctx, backend.Failure{Err: ownerBusyError{}, Confirmed: true})
	}
	busy := backend.BusyError(time.Time{}, sectionBusy)
	if delayEnd, onlyDelays := a.stay.state(); onlyDelays {
		busy = backend.DelayError(delayEnd)
	}
	return a.backend.FinalError(a.ctx, backend.Failure{Busy: backend.WithContextError(a.ctx, busy)})
}

// meetObstacle applies the rule in stay.go to what keeps section out.
func (a *acquisition) meetObstacle(section *holding.Section) {
	if isBusy, delayEnd := section.Obstacle(); isBusy {
		a.meetHolder(0)
	} else if !delayEnd.IsZero() {
		a.meetDelay(delayEnd)
	}
}

// Enter enters the section of the multi or quorum lock call to which c belongs, or returns the
// error of that call. waitCtx and span are those of the whole call.
func (c *Claim) Enter(waitCtx context.Context, section *holding.Section, span telemetry.Acquire) error {
	return c.a.enter(waitCtx, section, span)
}

// Sections returns the chain of the owner that c reenters, or nil if it need not take turns.
func (c *Claim) Sections() *holding.Sections {
	if c.reentry == nil {
		return nil
	}
	return c.reentry.o.Sections()
}
