package main

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
)

// A duplicate of the acquire is executed after the first release. The segment begins with
// its rollback. Without the duplicate, nothing explains that the rollback finds the lock.
func TestADuplicateAcquireCarriesOverToTheNextSegment(t *testing.T) {
	for _, duplicate := range []bool{true, false} {
		var h testHistory
		h.op("acquire", "x", 1, 10, 1, 1)
		if duplicate {
			h.op("acquire", "x", 2, 500, 1, 1)
		}
		h.op("release", "x", 20, 400, 1, 0)
		h.op("release", "x", 510, 520, 1, 0)
		a := analyze(round{Name: "test"}, nil)
		a.checkSegment("a", h.events, len(h.events)-1, len(h.events))
		if found := len(a.violations) > 0; found == duplicate {
			t.Errorf("got the violations %v, want some: %v", a.violations, !duplicate)
		}
	}
}

// The reply to an acquire that began before the segment does not prove that its owner held
// the lock within the segment. Such owners of a frozen process must not multiply the search.
func TestOnlyAnOperationWithinTheSegmentConfirmsAnOwner(t *testing.T) {
	var h testHistory
	var history []porcupine.Operation
	for i, call := range []int64{1, 200} {
		h.op("acquire", fmt.Sprint("sent at ", call), call, 500, 1, 1)
		history = append(history, operationsOf(h.events, i, 100*ms, math.MaxInt64, nil)...)
	}
	if got, want := uncertainOwners(history), []string{"sent at 1"}; !slices.Equal(got, want) {
		t.Errorf("uncertain owners: got %q, want %q", got, want)
	}
}

// Forty readers from before the segment would have 2^40 states, unless their releases prove
// that they still held the lock. That proof also rules out a writer in between.
func TestReadersFromAnEarlierSegmentAreDecidedByTheirReleases(t *testing.T) {
	const readers = 40
	for _, writerAt := range []int64{150, 500} {
		var h testHistory
		for _, step := range []struct {
			verb string
			at   int64
		}{{"acquire", 1}, {"release", 100}} {
			for i := range int64(readers) {
				h.op(step.verb, fmt.Sprint("reader", i), step.at+2*i, step.at+2*i+1, 1, 0)
				h.events[len(h.events)-1].Reads = true
			}
		}
		h.op("acquire", "writer", writerAt, writerAt+1, 1, 1)
		a := analyze(round{Name: "test"}, nil)
		a.checkSegment("a", h.events, readers, len(h.events))
		if illegal := writerAt < 100+2*readers; a.stats.Undecided > 0 || a.stats.Illegal > 0 != illegal {
			t.Errorf("with a writer at %d ms: got %v, want an illegal history: %v", writerAt, a.violations, illegal)
		}
	}
}
