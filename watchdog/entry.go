package watchdog

import (
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/linked"
)

// An instant is the number of nanoseconds since the Watchdog was created, on the
// monotonic clock. It is a third the size of a time.Time and is compared as one integer.
type instant int64

const (
	never instant = math.MaxInt64
	// collected is the renewAt value of an entry that has been collected for a round but
	// not yet processed. Put and Remove cancel that renewal by overwriting the value.
	collected = never - 1
)

// An Entry holds the watchdog's state for one lease, and is stored in that lease. The
// zero value is ready to use. An Entry must not be copied while it is scheduled. Only the
// watchdog accesses its fields.
type Entry struct {
	lease    Lease
	node     linked.Node[Entry] // in Watchdog.entries
	call     *call              // the call with the latest attempt; nil if none or replied
	renewAt  instant
	deadline instant
	retry    time.Duration
	// generation is incremented each time Put adds the entry. Replies to attempts of an
	// earlier generation are discarded.
	generation uint32
	index      int32  // position in the heap, starting at 1; 0 if not scheduled
	puts       uint32 // incremented by every Put
	attempted  bool   // an attempt has begun since the latest Put
}

// slack returns how early the renewal may be sent in order to join a round.
func (e *Entry) slack() instant { return max(0, min((e.deadline-e.renewAt)/100, instant(maxSlack))) }

// An entryHeap is a min-heap of entries, ordered by the earlier of renewAt and deadline.
//
// It does not use container/heap, for the sake of cache locality. Each node stores its
// sort key and has four children, so one step reads one or two cache lines rather than
// four entries scattered in memory.
type entryHeap []heapNode

type heapNode struct {
	at    instant
	entry *Entry
}

const heapArity = 4

// fix inserts e, or restores the heap order after its times have changed. It returns the
// sort key of e.
func (q *entryHeap) fix(e *Entry) (at instant) {
	if e.index == 0 {
		*q = append(*q, heapNode{})
		e.index = int32(len(*q))
	}
	// Treat position i as a hole. Sift it up, then down, until e belongs there.
	h, i := *q, int(e.index-1)
	at = min(e.renewAt, e.deadline)
	for i > 0 {
		parent := (i - 1) / heapArity
		if h[parent].at <= at {
			break
		}
		h[i] = h[parent]
		h[i].entry.index = int32(i + 1)
		i = parent
	}
	for first := heapArity*i + 1; first < len(h); first = heapArity*i + 1 {
		child := first // the child with the earliest time
		for c := first + 1; c < min(first+heapArity, len(h)); c++ {
			if h[c].at < h[child].at {
				child = c
			}
		}
		if at <= h[child].at {
			break
		}
		h[i] = h[child]
		h[i].entry.index = int32(i + 1)
		i = child
	}
	h[i] = heapNode{at, e}
	e.index = int32(i + 1)
	return at
}

// remove deletes e from the heap and resets it.
func (q *entryHeap) remove(e *Entry) {
	last := len(*q) - 1
	moved := (*q)[last].entry
	(*q)[last] = heapNode{}
	*q = (*q)[:last]
	if moved != e {
		moved.index = e.index
		q.fix(moved)
	}
	// Drop the references so that they can be garbage collected. Reset renewAt so that a
	// round in progress does not renew the entry.
	e.lease, e.call, e.renewAt, e.index = nil, nil, never, 0
}
