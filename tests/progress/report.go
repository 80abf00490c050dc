package progress

import (
	"fmt"
	"time"
)

// A Report is the result of one run of a scenario. The test writes it as JSON, and the
// command in the directory compare reads it.
type Report struct {
	Scenario string
	Turn     time.Duration // the mean time of the work, plus the round trips of one call
	Classes  map[string]Outcome
}

// An Outcome is what happened to the calls of one class of caller.
type Outcome struct {
	Completed int // acquired, and finished their work
	Abandoned int // acquired, but their context ended during the work
	Failed    int // did not acquire

	// The time until a call returned, with or without the lock.
	MedianWait, P90Wait time.Duration
}

// Calls returns the number of calls.
func (o Outcome) Calls() int { return o.Completed + o.Abandoned + o.Failed }

func (o Outcome) String() string {
	return fmt.Sprintf("%d completed, %d abandoned, %d failed; median wait %v, p90 %v", o.Completed, o.Abandoned, o.Failed,
		o.MedianWait.Round(100*time.Microsecond), o.P90Wait.Round(100*time.Microsecond))
}
