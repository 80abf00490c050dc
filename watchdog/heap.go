package watchdog

// An entryHeap is a min-heap of entries, ordered by the earlier of renewAt and deadline.
//
// It does not use container/heap, for the sake of cache locality. Each node stores its
// sort key and has four children, so one step reads one or two cache lines rather than
// four entries scattered in memory. The nodes are stored in pages, because growing one
// slice would copy them all while acquires wait for the watchdog's mutex.
type entryHeap struct {
	pages []*[heapPageSize]heapNode
	size  int
}

type heapNode struct {
	at    instant
	entry *Entry
}

const (
	heapArity    = 4
	heapPageSize = 256
)

// node returns the node at position i. The root is at 0.
func (h *entryHeap) node(i int) *heapNode { return &h.pages[i/heapPageSize][i%heapPageSize] }

// set stores n at position i.
func (h *entryHeap) set(i int, n heapNode) {
	*h.node(i) = n
	n.entry.index = int32(i + 1)
}

// fix inserts e, or restores the heap order after its times have changed. It returns the
// sort key of e.
func (h *entryHeap) fix(e *Entry) (at instant) {
	if e.index == 0 {
		if h.size == len(h.pages)*heapPageSize {
			h.pages = append(h.pages, new([heapPageSize]heapNode))
		}
		h.size++
		e.index = int32(h.size)
	}
	// Treat position i as a hole. Sift it up, then down, until e belongs there.
	i := int(e.index - 1)
	at = min(e.renewAt, e.deadline)
	for i > 0 {
		parent := (i - 1) / heapArity
		if h.node(parent).at <= at {
			break
		}
		h.set(i, *h.node(parent))
		i = parent
	}
	for first := heapArity*i + 1; first < h.size; first = heapArity*i + 1 {
		child := first // the child with the earliest time
		for c := first + 1; c < min(first+heapArity, h.size); c++ {
			if h.node(c).at < h.node(child).at {
				child = c
			}
		}
		if at <= h.node(child).at {
			break
		}
		h.set(i, *h.node(child))
		i = child
	}
	h.set(i, heapNode{at, e})
	return at
}

// remove deletes e from the heap and resets it.
func (h *entryHeap) remove(e *Entry) {
	h.size--
	last := h.node(h.size)
	moved := last.entry
	*last = heapNode{}
	if moved != e {
		moved.index = e.index
		h.fix(moved)
	}
	// Drop the references so that they can be garbage collected. Reset renewAt so that a
	// round in progress does not renew the entry.
	e.lease, e.call, e.renewAt, e.index = nil, nil, never, 0
}
