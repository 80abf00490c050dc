package watchdog

import (
	"math/rand/v2"
	"testing"
)

// Put grows the heap under the mutex, so copying the nodes would delay every acquire.
func TestTheHeapGrowsWithoutCopyingAndStaysOrdered(t *testing.T) {
	var h entryHeap
	var root *heapNode
	entries, random := make([]Entry, 10*heapPageSize+1), rand.New(rand.NewPCG(1, 1))
	for i := range entries {
		entries[i] = Entry{renewAt: never, deadline: instant(random.Int32())}
		if h.fix(&entries[i]); i == 0 {
			root = h.node(0)
		}
	}
	if got := h.node(0); got != root {
		t.Fatalf("got the root at %p after growing, want %p", got, root)
	}
	var previous instant
	for range entries {
		if root.at < previous {
			t.Fatalf("got %d after %d, want ascending times", root.at, previous)
		}
		previous = root.at
		h.remove(root.entry)
	}
	if h.size != 0 {
		t.Errorf("got %d entries after removing all, want 0", h.size)
	}
}
