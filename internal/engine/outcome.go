package engine

import "github.com/holdfast-go/holdfast/internal/holding"

// An outcome is the result of one step of a call: an attempt, a sleep or a reentry. The
// loop that took the step chooses the next one from its kind.
type outcome struct {
	kind outcomeKind
	hold *holding.Hold // set for acquired
	err  error         // set for failed
}

type outcomeKind uint8

const (
	acquired   outcomeKind = iota
	failed                 // the error says whether the step may be retried
	lockBusy               // Redis replied that the caller has to wait
	attemptDue             // a waiter has finished sleeping
	needsOwner             // there is no owner to reenter, or it has unlocked all its holds
)

func acquiredAs(h *holding.Hold) outcome { return outcome{kind: acquired, hold: h} }

func failedWith(err error) outcome { return outcome{kind: failed, err: err} }
