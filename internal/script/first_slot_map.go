package script

import (
	"context"
	"strings"
	"sync/atomic"
	"time"
)

// This file makes a burst of first calls wait for the slot map of a cluster client. Until the
// map is known, each slot has its own workers (see Topology.ServerOf), so thousands of calls
// would not be batched, and would exhaust the Redis client's pools.
//
// The wait only delays a call that has sent nothing, so exclusion does not depend on it.

const (
	// earlyCalls is how many calls do not wait. A burst of that size ends one or two
	// round trips sooner if its calls open their connections in parallel.
	earlyCalls = 128
	// mapLoads is how many of the next calls load the map. Before 9.24, go-redis sends
	// each load to a random node, so one load would make all calls depend on a node that
	// may be frozen.
	mapLoads = 8
	// firstMapTimeout is how long calls wait for those loads.
	firstMapTimeout = time.Second
)

// A mapWait is the wait of a burst of calls for the first slot map.
type mapWait struct {
	calls atomic.Int64    // that have arrived without a map
	ended context.Context // done once the map is known, or a load has failed or timed out
	end   context.CancelFunc
}

func newMapWait() *mapWait {
	ended, end := context.WithCancel(context.Background())
	return &mapWait{ended: ended, end: end}
}

// AwaitSlots must precede the start of a call. It returns how long it has waited, which is 0
// except in a burst of first calls on a cluster client.
func (t *Topology) AwaitSlots(ctx context.Context, stop <-chan struct{}) time.Duration {
	if t.nodes == nil || t.slotsKnown.Load() {
		return 0
	}
	wait := t.mapWait.Load()
	switch n := wait.calls.Add(1); {
	case n <= earlyCalls:
		return 0
	case n <= earlyCalls+mapLoads:
		go t.loadSlots(wait) // bounded by the Redis client's timeouts
	}
	start := time.Now()
	select {
	case <-wait.ended.Done():
	case <-ctx.Done():
	case <-stop:
	}
	return time.Since(start)
}

// loadSlots loads the slot map and ends the wait. After a failure, the calls go on to report
// the cause, and a later burst waits again.
func (t *Topology) loadSlots(wait *mapWait) {
	defer wait.end()
	defer time.AfterFunc(firstMapTimeout, wait.end).Stop()
	if _, err := t.nodeOf(""); err == nil || strings.Contains(err.Error(), masterNotOnline) {
		t.noteSlotsKnown()
	} else {
		t.mapWait.CompareAndSwap(wait, newMapWait())
	}
}
