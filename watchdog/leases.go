package watchdog

// stepSize is the most leases that an iteration reads without releasing the mutex.
const stepSize = 256

// All iterates over the scheduled leases, in the order in which they were added. It visits
// each lease that stays scheduled exactly once. It may visit one that has just been
// removed. It also visits those that are added meanwhile, so the loop must be faster than
// the additions. The loop's body runs without the mutex.
//
// Every acquire needs the mutex, so All takes no snapshot. During a garbage collection,
// allocating and filling one for 100,000 leases can take over 100 ms.
func (w *Watchdog) All(yield func(Lease) bool) {
	// Any entry may be removed between two steps, so one without a lease marks the position.
	cursor := new(Entry)
	w.mu.Lock()
	w.entries.PushBack(cursor, &cursor.node)
	w.entries.MoveAfter(&cursor.node, nil)
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.entries.Remove(&cursor.node)
	}()

	var step [stepSize]Lease
	for n := stepSize; n == stepSize; {
		n = w.advance(cursor, step[:])
		for _, l := range step[:n] {
			if !yield(l) {
				return
			}
		}
	}
}

// advance fills step with the leases behind cursor, moves cursor past them, and returns
// their number.
func (w *Watchdog) advance(cursor *Entry, step []Lease) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := cursor
	for e := cursor.node.Next(); e != nil && n < len(step); e = e.node.Next() {
		if e.lease != nil { // not the cursor of another iteration
			step[n], last = e.lease, e
			n++
		}
	}
	w.entries.MoveAfter(&cursor.node, &last.node)
	return n
}

// Leases returns a snapshot of the scheduled leases. Unlike [Watchdog.All], it blocks all
// other methods until it has read them all.
func (w *Watchdog) Leases() []Lease {
	w.mu.Lock()
	defer w.mu.Unlock()
	leases := make([]Lease, w.heap.size)
	for i := range leases {
		leases[i] = w.heap.node(i).entry.lease
	}
	return leases
}
