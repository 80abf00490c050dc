package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/tests/progress"
)

// runs is how often each build must run a scenario before a loss counts. Each run delays
// the calls slightly differently. Virtual time would otherwise repeat the same coincidences,
// and hide how much the results of one build vary.
const runs = 3

// A measure reports whether the outcome after is noticeably worse than the outcome before.
type measure func(before, after progress.Outcome, turn time.Duration) bool

var measures = []measure{
	func(before, after progress.Outcome, _ time.Duration) bool {
		return after.Completed < before.Completed-before.Completed/20-2
	},
	func(before, after progress.Outcome, _ time.Duration) bool {
		return after.Failed > before.Failed+before.Failed/4+2
	},
	func(before, after progress.Outcome, turn time.Duration) bool {
		return isLonger(before.MedianWait, after.MedianWait, turn)
	},
	func(before, after progress.Outcome, turn time.Duration) bool {
		return isLonger(before.P90Wait, after.P90Wait, turn)
	},
}

// isLonger allows for one turn, which is the effect of two callers swapping places.
func isLonger(before, after, turn time.Duration) bool { return after > before+before/4+turn }

// A result has the runs of one scenario.
type result struct {
	seed            uint64
	base, new       []progress.Report
	baseErr, newErr error
}

// compare runs a scenario with both builds. Further runs cannot add a loser, so it stops as
// soon as there is none.
func compare(seed uint64, playBase, playNew func(seed uint64, variant int) (progress.Report, error)) result {
	r := result{seed: seed}
	for variant := range runs {
		before, baseErr := playBase(seed, variant)
		after, newErr := playNew(seed, variant)
		if r.baseErr, r.newErr = baseErr, newErr; baseErr != nil || newErr != nil {
			r.base, r.new = nil, nil // too few runs for a verdict
			break
		}
		r.base, r.new = append(r.base, before), append(r.new, after)
		if len(r.losers()) == 0 {
			break
		}
	}
	return r
}

func (r result) classes() []string {
	if len(r.new) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(r.new[0].Classes))
}

// losers returns the classes for which, by one measure, every run of the new build is worse
// than every run of the base.
func (r result) losers() (classes []string) {
	for _, class := range r.classes() {
		if slices.ContainsFunc(measures, func(isWorse measure) bool { return r.always(class, isWorse) }) {
			classes = append(classes, class)
		}
	}
	return classes
}

func (r result) always(class string, isWorse measure) bool {
	for _, before := range r.base {
		for _, after := range r.new {
			if !isWorse(before.Classes[class], after.Classes[class], after.Turn) {
				return false
			}
		}
	}
	return true
}

// String shows all classes after a loss, because another class may have gained.
func (r result) String() string {
	losers := r.losers()
	switch {
	case r.newErr != nil:
		return fmt.Sprintf("FAIL %d: %v\n", r.seed, r.newErr)
	case r.baseErr != nil:
		return fmt.Sprintf("skip %d: the base failed: %v\n", r.seed, r.baseErr)
	case len(losers) == 0:
		return fmt.Sprintf("ok   %d: %d calls completed, and %d with the base\n", r.seed, completed(r.new[0]), completed(r.base[0]))
	}
	var text strings.Builder
	fmt.Fprintf(&text, "LOSS %d: %s\n", r.seed, r.new[0].Scenario)
	for _, class := range r.classes() {
		verdict := ""
		if slices.Contains(losers, class) {
			verdict = ": WORSE"
		}
		fmt.Fprintf(&text, "  %s%s\n    base: %v\n    new:  %v\n", class, verdict, r.base[0].Classes[class], r.new[0].Classes[class])
	}
	return text.String()
}

func completed(report progress.Report) (n int) {
	for _, outcome := range report.Classes {
		n += outcome.Completed
	}
	return n
}
