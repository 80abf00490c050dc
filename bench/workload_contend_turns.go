package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// A Turn is one acquisition and its critical section.
type Turn = worker.Turn

// A span is the measured time, in Unix nanoseconds.
type span struct{ from, to int64 }

func (s span) contains(t int64) bool { return s.from <= t && t < s.to }

// An outcome summarizes the turns of a span.
type outcome struct {
	acquisitions int
	perSecond    float64
	tailWait     float64 // p99, in milliseconds
	leastShare   float64 // of the unluckiest caller, as a fraction of an even share
}

// summarize evaluates the turns of that many callers. A caller that is waiting at the end
// of the span contributes its wait so far, or starvation would improve the percentile.
func summarize(turns []Turn, callers int, measured span) outcome {
	var (
		o     outcome
		waits []time.Duration
	)
	each := make([]int, callers)
	for _, t := range turns {
		switch {
		case measured.contains(t.Acquired):
			o.acquisitions++
			each[t.Caller]++
			waits = append(waits, time.Duration(t.Acquired-t.Requested))
		case t.Requested < measured.to && (t.Acquired == 0 || t.Acquired >= measured.to):
			waits = append(waits, time.Duration(measured.to-t.Requested))
		}
	}
	if len(waits) > 0 {
		slices.Sort(waits)
		o.tailWait = quantile(waits, 0.99)
	}
	o.perSecond = float64(o.acquisitions) / time.Duration(measured.to-measured.from).Seconds()
	o.leastShare = float64(slices.Min(each)*callers) / float64(max(1, o.acquisitions))
	return o
}

// acquiredIn returns the turns that began in the span, in that order.
func acquiredIn(turns []Turn, measured span) []Turn {
	turns = slices.DeleteFunc(slices.Clone(turns), func(t Turn) bool { return !measured.contains(t.Acquired) })
	slices.SortFunc(turns, func(a, b Turn) int { return cmp.Compare(a.Acquired, b.Acquired) })
	return turns
}

// meanSection returns the mean length of the span's critical sections, in microseconds.
func meanSection(turns []Turn, measured span) float64 {
	turns = acquiredIn(turns, measured)
	var total int64
	for _, t := range turns {
		total += t.Released - t.Acquired
	}
	return float64(total) / 1e3 / float64(len(turns))
}

// medianGap returns the median time from a release of one exclusive lock to its next
// acquisition, in microseconds. The span must have at least two turns.
func medianGap(turns []Turn, measured span) float64 {
	turns = acquiredIn(turns, measured)
	var gaps []float64
	for i, next := range turns[1:] {
		gaps = append(gaps, float64(next.Acquired-turns[i].Released)/1e3)
	}
	return median(gaps)
}

// checkExclusion fails if overlapping turns ever used more of one lock than its type
// admits. It ignores turns that begin at or after end: stopping the callers cancels their
// context, which makes rueidislock release a lock that is still in use.
func checkExclusion(turns []Turn, typ lockType, end int64) error {
	type change struct {
		at       int64
		name, by int
	}
	var changes []change
	for _, t := range turns {
		if t.Acquired != 0 && t.Acquired < end {
			weight := typ.weight(t.Caller)
			changes = append(changes, change{t.Acquired, t.Name, weight}, change{t.Released, t.Name, -weight})
		}
	}
	slices.SortFunc(changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.by, b.by))
	})
	used := map[int]int{}
	for _, c := range changes {
		if used[c.name] += c.by; used[c.name] > typ.capacity {
			return fmt.Errorf("lock %q admitted too many holders", contendedName(c.name))
		}
	}
	return nil
}
