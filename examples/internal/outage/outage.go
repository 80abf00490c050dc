// Package outage tests a sample while Redis fails before, during and after its work.
package outage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// A Time says when Redis is down, relative to the work.
type Time string

// The times of an outage.
const (
	Never   Time = "no outage"
	Before  Time = "before the work"
	Briefly Time = "briefly during the work"
	During  Time = "during the work, until the lock is lost"
	After   Time = "after the work"
)

// A Scenario is one run of a sample.
type Scenario struct {
	Client *holdfast.Client

	t                  *testing.T
	when               Time
	started, completed int
}

// Work is the sample's critical section. It causes the outage, and stops if ctx is
// canceled.
func (s *Scenario) Work(ctx context.Context) error {
	s.started++
	switch s.when {
	case Briefly:
		holdfasttest.Down(s.t, s.Client)
		time.Sleep(2 * time.Second)
		holdfasttest.Up(s.t, s.Client)
	case During:
		holdfasttest.Down(s.t, s.Client)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(24 * time.Hour):
		}
	case After:
		holdfasttest.Down(s.t, s.Client)
	}
	s.completed++
	return nil
}

// Run calls sample in virtual time, once for each time of an outage. sample must pass
// Scenario.Work to the code under test, and check the result. Run checks that the work
// starts and completes exactly when it should.
func Run(t *testing.T, sample func(t *testing.T, when Time, s *Scenario)) {
	run(t, sample, append(withoutLoss, outcome{During, 1, 0}))
}

// RunWithoutHold is like Run for a sample that has no hold to lose, such as a rate
// limiter's. It omits During.
func RunWithoutHold(t *testing.T, sample func(t *testing.T, when Time, s *Scenario)) {
	run(t, sample, withoutLoss)
}

// An outcome is how often the work must start and complete for one time of an outage.
type outcome struct {
	when               Time
	started, completed int
}

var withoutLoss = []outcome{{Never, 1, 1}, {Before, 0, 0}, {Briefly, 1, 1}, {After, 1, 1}}

func run(t *testing.T, sample func(t *testing.T, when Time, s *Scenario), outcomes []outcome) {
	for _, c := range outcomes {
		t.Run(string(c.when), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Scenario{Client: holdfasttest.NewClient(t), t: t, when: c.when}
				if c.when == Before {
					holdfasttest.Down(t, s.Client)
				}
				sample(t, c.when, s)
				if s.started != c.started || s.completed != c.completed {
					t.Errorf("the work started %d times and completed %d times, want %d and %d",
						s.started, s.completed, c.started, c.completed)
				}
			})
		})
	}
}

// WantError returns the error that a sample should return for an outage: one that invites
// a retry only if the work did not start.
func WantError(when Time) error {
	return map[Time]error{Before: holdfast.ErrUnavailable, During: holdfast.ErrLost}[when]
}
