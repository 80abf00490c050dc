package progress

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// report summarizes the calls by class. Those that begin in an outage are counted separately.
func (r *run) report() Report {
	classes := map[string][]*call{}
	for _, c := range r.calls {
		class := c.class
		if r.outage.contains(c.at) {
			class += ", in the outage"
		}
		classes[class] = append(classes[class], c)
	}
	report := Report{Scenario: r.scenario.String(), Turn: r.hold + r.overhead(), Classes: map[string]Outcome{}}
	for _, class := range slices.Sorted(maps.Keys(classes)) {
		o := outcomeOf(classes[class])
		if r.outage.length() > 0 {
			// The restart's grace period may delay a call beyond its wait, instead of refusing it.
			// checkApplication limits that delay.
			o.MedianWait, o.P90Wait = min(o.MedianWait, r.wait), min(o.P90Wait, r.wait)
		}
		report.Classes[class] = o
		r.Logf("%s: %v", class, report.Classes[class])
	}
	return report
}

func outcomeOf(calls []*call) (o Outcome) {
	var waits []time.Duration
	for _, c := range calls {
		waits = append(waits, c.waited.length())
		switch {
		case c.err != nil:
			o.Failed++
		case c.abandoned:
			o.Abandoned++
		default:
			o.Completed++
		}
	}
	slices.Sort(waits)
	o.MedianWait, o.P90Wait = waits[len(waits)/2], waits[len(waits)*9/10]
	return o
}

func (r *run) writeReport(path string) {
	text, err := json.Marshal(r.report())
	r.mustSucceed("encoding the report", err)
	r.mustSucceed("writing the report", os.WriteFile(path, text, 0o600))
}

// checkApplication checks what holds for every application. Most of its results have no
// absolute bound, and are compared between versions instead.
func (r *run) checkApplication(report Report) {
	r.checkExclusion()
	for _, c := range r.calls {
		limit := r.wait
		if r.cancels {
			limit = c.cancelAfter
		} else if r.outage.length() > 0 && !r.deadline {
			limit += fixture.Grace + firstAttemptLimit // the restart's grace period does not count
		}
		expected := c.err == nil || errors.Is(c.err, holdfast.ErrNotAcquired) ||
			r.cancels && errors.Is(c.err, context.Canceled) || r.hasFault() && errors.Is(c.err, holdfast.ErrUnavailable)
		if took := c.waited.length(); !expected || took > limit+cleanupLimit {
			r.Errorf("%s at %v: got %v after %v, want a hold or the end of its wait of %v", c.class, c.at, c.err, took, limit)
			return
		}
	}
	// Bystanders can fail for reasons of their own: a fault, a large multi lock that
	// overloads their names, or a wait of only a few turns.
	if r.hasFault() || r.batchSize > 0 || r.wait < 20*r.interval() {
		return
	}
	for _, class := range []string{single, transfer} {
		if o := report.Classes[class]; o.Failed > 1+o.Calls()/50 {
			r.Errorf("bystanders: %s: got %d failures in %d calls, want at most 2%%", class, o.Failed, o.Calls())
		}
	}
}

func (s scenario) hasFault() bool {
	return s.stall > 0 || s.outage.length() > 0 || len(s.latencies) > s.kind.servers
}

// checkExclusion requires that no two callers ever worked on the same name.
func (r *run) checkExclusion() {
	heldUntil := make([]time.Duration, len(r.names))
	for _, c := range r.served() {
		for _, name := range c.names {
			if c.waited.to < heldUntil[name] {
				r.Fatalf("exclusion: got a second holder of %s at %v, want none until %v", r.names[name], c.waited.to, heldUntil[name])
			}
			heldUntil[name] = c.unlocked
		}
	}
}
