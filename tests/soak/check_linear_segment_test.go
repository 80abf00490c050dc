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
