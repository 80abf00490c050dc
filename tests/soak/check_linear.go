package main

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The linear check passes each lock's operations to Porcupine. It searches for an order
// in which every operation takes effect at one instant between its call and its reply,
// and in which the model of a lock gives the same replies.
//
// An unanswered operation may take effect at any time from its call until maxCommandDelay
// after it timed out, or never. If a later release found the lock of an unanswered
// acquire, that acquire was executed. The expiry of a lease is an operation too. It may
// happen once the lease has passed since the call that set it, and has no effect if a
// later operation has set a new lease. It is omitted if a release certainly preceded it.

const (
	segmentSize    = 40000       // operations that are checked together
	minSegmentSize = 30          // a segment of this size is not split further
	segmentTimeout = time.Second // after which a segment is split
	// lastTimeout applies to a segment that cannot be split. Exceeding it fails the run, so it
	// allows for a busy machine.
	lastTimeout = time.Minute
	clockError  = 3 * ms // Redis counts in milliseconds, and rounds down
	endOfTime   = math.MaxInt64
	// maxCommandDelay is how late an unanswered operation can still be executed. No fault
	// holds back a command or a server for longer.
	maxCommandDelay = 5 * second
)

// unmodeledLocks are the name prefixes of the locks that the linear check skips. Fair
// locks, fenced locks and minimum hold times have checks of their own, transfers change
// the owner without an acquire, and the locks of "held" have no contention.
var unmodeledLocks = []string{"fair", "fenced", "gift", "tick", "held"}

// findNonLinearizable checks the operations of every modeled lock.
func (a *analysis) findNonLinearizable() {
	for _, lock := range sortedKeys(a.ops) {
		if kind, _, _ := strings.Cut(lock, ":"); slices.Contains(unmodeledLocks, kind) {
			continue
		}
		ops := slices.DeleteFunc(slices.Clone(a.ops[lock]), func(e event) bool { return !isModeled(e) })
		if len(ops) == 0 {
			continue
		}
		ops = withoutNoOpReleases(withoutEmptySearches(ops))
		slices.SortFunc(ops, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
		for from := 0; from < len(ops); from += segmentSize {
			a.checkSegment(lock, ops, from, min(from+segmentSize, len(ops)))
		}
	}
}

// isModeled reports whether the model covers an operation. An acquire that yielded or was
// stopped by a guard has no effect, and may reply "busy" in any state.
func isModeled(e event) bool {
	kind, _, _ := strings.Cut(e.Verb, ".")
	return (kind == "rlock" || kind == "rwlock") && !e.yielded() && !e.stoppedByGuard() &&
		(e.Unknown || len(e.Reply) > 0 || e.Verb == "rlock.force")
}

// stoppedByGuard reports whether an acquire was not executed because the lock has a queue.
// Only internal/advisory/guard.lua gives this reply.
func (e event) stoppedByGuard() bool { return slices.Equal(e.Reply, []int64{0, 0, 3}) }

// withoutNoOpReleases omits final releases that found no lock. Rollbacks send many of
// them, and each doubles the search. The loss check covers a hold that a release did not
// find.
func withoutNoOpReleases(ops []event) []event {
	return slices.DeleteFunc(ops, func(op event) bool {
		return strings.HasSuffix(op.Verb, ".release") && op.Count == 0 && !op.Unknown && op.Reply[0] < 0
	})
}

// withoutEmptySearches omits the renewals of 1 ms with which a client looks for owners that
// it has released, unless they found one. They change nothing and come in concurrent batches,
// in which each doubles the search for an order.
func withoutEmptySearches(ops []event) []event {
	released := map[string]int64{} // when each owner's first final release was sent
	for _, op := range ops {
		if at, ok := released[op.Owner]; strings.HasSuffix(op.Verb, ".release") && op.Count == 0 && (!ok || op.Call < at) {
			released[op.Owner] = op.Call
		}
	}
	return slices.DeleteFunc(ops, func(op event) bool {
		at, ok := released[op.Owner]
		return ok && at < op.Call && strings.HasSuffix(op.Verb, ".renew") && op.Lease == ms && (op.Unknown || op.Reply[0] < 0)
	})
}

// checkSegment checks ops[from:to]. An operation that was in flight at either end may or
// may not take effect within the segment. A segment that cannot be decided in time is
// split in two.
func (a *analysis) checkSegment(lock string, ops []event, from, to int) {
	start, end := int64(math.MinInt64), int64(math.MaxInt64)
	if from > 0 {
		start = ops[from].Call
	}
	if to < len(ops) {
		end = ops[to].Call
	}
	initial := []any{lockState{}}
	var history, initialReaders, expiries []porcupine.Operation // expiries: of the initial exclusive owners
	found := provenByRelease(ops)
	for i, e := range ops[:to] {
		if i >= from || lastEffect(e) >= start {
			history = append(history, operationsOf(ops, i, start, end, found)...)
		}
	}
	for _, o := range possibleHolders(ops[:from], start) {
		op := lockOp{owner: o.Owner, reads: o.Reads, underWrite: o.UnderWrite, leaseOp: anyLeaseOp}
		if o.Reads { // any number of readers may hold it
			certain := heldSinceStart(o.Owner, history)
			if op.verb, op.unknown = "acquire", !certain; certain {
				op.reply = []int64{1}
			}
			at := start - 1 - int64(len(initialReaders)) // distinct, because their order is irrelevant
			initialReaders = append(initialReaders, porcupine.Operation{Input: op, Call: at, Return: at})
			if certain {
				continue
			}
		}
		op.verb, op.unknown = "expire", false
		expiry := porcupine.Operation{Input: op, Call: start, Return: endOfTime}
		if o.Reads {
			initialReaders = append(initialReaders, expiry)
		} else {
			initial = append(initial, lockState{owner: o.Owner, count: anyCount, leaseOp: anyLeaseOp})
			expiries = append(expiries, expiry)
		}
	}
	history = append(initialReaders, history...)
	limit := segmentTimeout
	if to-from <= minSegmentSize {
		limit = lastTimeout
	}
	result := decideFrom(initial, expiries, history, limit)
	if result == porcupine.Unknown && to-from > minSegmentSize {
		a.checkSegment(lock, ops, from, (from+to)/2)
		a.checkSegment(lock, ops, (from+to)/2, to)
		return
	}
	a.stats.Histories++
	a.stats.Operations += len(history) + len(expiries)
	switch result {
	case porcupine.Illegal:
		a.stats.Illegal++
		a.violate(checkLinear, lock, ops[from].Call, "no order explains the replies to its operations %d to %d", from, to)
	case porcupine.Unknown:
		a.stats.Undecided++
		a.violate(checkUndecided, lock, ops[from].Call,
			"its operations %d to %d could not be decided in %v", from, to, limit)
	}
}

// heldSinceStart reports whether a segment's history proves that owner was a reader at its
// start, and that the lease of that time did not expire: a renewal or the final release found the
// owner, which had not acquired again. Each reader without that proof doubles the model's states.
func heldSinceStart(owner string, history []porcupine.Operation) (proven bool) {
	for _, o := range history {
		switch op := o.Input.(lockOp); {
		case op.owner != owner || !op.reads:
		case op.verb == "acquire":
			return false
		case op.verb == "renew", op.verb == "release" && op.count == 0:
			proven = proven || !op.unknown && op.reply[0] == 1
		}
	}
	return proven
}

// possibleHolders returns the first operation of each owner that may hold the lock at the
// given time. A release that found no lock proves nothing if it may have overtaken the
// acquire. One that found the lock accounts for one acquire, but not for a duplicate.
func possibleHolders(before []event, at int64) (holders []event) {
	type owner struct {
		event
		lastLeaseAt int64 // at the latest
		expires     int64 // at the latest
		grants      int   // the acquires that no release has accounted for
	}
	owners := map[string]*owner{}
	for _, op := range before {
		o := owners[op.Owner]
		switch {
		case op.Owner == "":
		case !strings.HasSuffix(op.Verb, ".release"):
			if !op.Unknown && op.Reply[0] != 1 {
				continue
			}
			if o == nil {
				o = &owner{event: op, grants: 1}
				owners[op.Owner] = o
			} else if op.mayHaveAcquired() && op.Count == 0 {
				o.grants++
			}
			o.lastLeaseAt = max(o.lastLeaseAt, lastEffect(op))
			o.expires = max(o.expires, lastEffect(op)+op.Lease+maxCommandDelay)
		case o != nil && op.Count == 0 && !op.Unknown && op.Time < at:
			if op.Call > o.lastLeaseAt {
				o.grants = 0
			} else if op.Reply[0] > 0 {
				o.grants--
			}
		}
	}
	for _, id := range sortedKeys(owners) {
		if o := owners[id]; o.grants > 0 && o.expires >= at {
			holders = append(holders, o.event)
		}
	}
	return holders
}

// lastEffect returns the latest time at which an operation may have been executed.
func lastEffect(e event) int64 {
	if e.Unknown {
		return max(e.Time, e.Call) + maxCommandDelay
	}
	return e.Time
}

// provenByRelease returns, for each owner, when a release proved that it held the lock.
// It omits owners that sent several acquires, because it is unknown which one was
// executed.
func provenByRelease(ops []event) map[string]int64 {
	found, acquires := map[string]int64{}, map[string]int{}
	for _, op := range ops {
		if strings.HasSuffix(op.Verb, ".acquire") && op.Count == 0 {
			if acquires[op.Owner]++; acquires[op.Owner] > 1 {
				delete(found, op.Owner)
			}
		}
	}
	for _, op := range ops {
		if acquires[op.Owner] > 1 {
			continue
		}
		if _, known := found[op.Owner]; !known && strings.HasSuffix(op.Verb, ".release") && !op.Unknown && op.Reply[0] == 1 {
			found[op.Owner] = op.Time
		}
	}
	return found
}

// operationsOf converts ops[i] to operations of the model: the operation itself, and the
// expiry of the lease that it set.
func operationsOf(ops []event, i int, start, end int64, found map[string]int64) []porcupine.Operation {
	e := ops[i]
	_, verb, _ := strings.Cut(e.Verb, ".")
	op := lockOp{verb, e.Owner, e.Reads, e.UnderWrite, int64(e.Count), i, e.Unknown, e.Reply}
	call, ret := max(e.Call, start), lastEffect(e)
	if at := found[e.Owner]; e.Unknown && op.verb == "acquire" && e.Count == 0 && at > 0 {
		op.unknown, op.reply, ret = false, []int64{1, 1}, at
	}
	if ret >= end || e.Call < start {
		op.unknown, ret = true, max(ret, call)
	}
	list := []porcupine.Operation{{Input: op, Call: call, Return: ret}}
	setsLease := (op.verb == "acquire" || op.verb == "renew") && (op.unknown || op.reply[0] == 1)
	expires := e.Call + e.Lease - clockError
	if setsLease && expires < end && !releasedBefore(ops[i:], e, expires) {
		list = append(list, porcupine.Operation{
			Input: lockOp{verb: "expire", owner: e.Owner, reads: e.Reads,
				leaseOp: i}, Call: max(expires, start), Return: max(lastEffect(e)+e.Lease+maxCommandDelay, start),
		})
	}
	return list
}

// releasedBefore reports whether the lease that leaseOp set was certainly released before
// the given time, by a release that cannot have overtaken leaseOp.
func releasedBefore(ops []event, leaseOp event, at int64) bool {
	for _, op := range ops {
		if op.Call > at {
			return false
		}
		if op.Owner == leaseOp.Owner && op.Call > lastEffect(leaseOp) &&
			strings.HasSuffix(op.Verb, ".release") && op.Count == 0 && !op.Unknown && op.Time < at {
			return true
		}
	}
	return false
}
