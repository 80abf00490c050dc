package main

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The linear check gives the operations that Redis answered to porcupine: is there an
// order, each operation at one moment between its call and its answer, in which one
// lock answers like this?
//
// An operation without an answer may have had its effect at any time from its call on,
// until longestFlight after it was given up, or never. If a later release found what an
// acquisition without an answer had left, that acquisition was executed. The end of a
// lease is an operation too, of nobody: possible from the call of what armed it plus the
// lease on, and without effect if that lease is not the last one. Where a release is
// certain to have come before, it is left out.

// A lockState is what Redis knows of a lock.
type lockState struct {
	owner   string  // of a read/write lock: who writes; "": nobody
	count   int64   // anyCount: not known
	arm     int     // the operation that set the lease; anyArm: not known
	readers readers // of a read/write lock
}

const (
	anyCount = -1
	anyArm   = -1
)

// A lockOp is an input of the model.
type lockOp struct {
	verb    string // acquire, renew, release, force, expire
	owner   string
	reads   bool
	beside  string // the writer beside whose hold it reads
	count   int64
	arm     int
	unknown bool
	answer  []int64
}

// lockSteps are the states that an operation may lead to; none if it cannot have been
// answered like this.
func lockSteps(s lockState, op lockOp) []any {
	if op.unknown {
		if next, ok := effect(s, op); ok && next != s {
			return []any{s, next}
		}
		return []any{s}
	}
	arm, mine := s.has(op)
	switch op.verb {
	case "expire":
		if mine && (arm == op.arm || arm == anyArm) {
			return []any{s.without(op)}
		}
		return []any{s}
	case "force":
		return []any{lockState{}}
	}
	switch op.answer[0] {
	case 0: // taken by another
		givesWay := op.reads && len(op.answer) > 2 // to a writer that waits
		if mine || !givesWay && s.free(op) {
			return nil
		}
		return []any{s}
	case -1: // gone
		if mine {
			return nil
		}
		return []any{s}
	}
	next, ok := effect(s, op)
	if !ok || op.verb == "acquire" && !op.reads && next.count != anyCount && len(op.answer) > 1 && next.count != op.answer[1] {
		return nil
	}
	return []any{next}
}

// effect is what an operation does when it is executed; false if it does nothing.
func effect(s lockState, op lockOp) (lockState, bool) {
	if op.reads {
		return effectOfReader(s, op)
	}
	mine := s.owner == op.owner
	switch {
	case op.verb == "acquire" && s.free(op) && op.count == 0:
		return lockState{owner: op.owner, count: 1, arm: op.arm}, true
	case op.verb == "acquire" && mine:
		count := s.count
		if count != anyCount {
			count = max(count, op.count+1)
		}
		return lockState{op.owner, count, op.arm, s.readers}, true
	case op.verb == "renew" && mine:
		return lockState{op.owner, s.count, op.arm, s.readers}, true
	case op.verb == "release" && mine && op.count == 0:
		return s.without(op), true
	case op.verb == "release" && mine:
		count := s.count
		if count != anyCount {
			count = min(count, op.count)
		}
		return lockState{op.owner, count, s.arm, s.readers}, true
	case op.verb == "force":
		return lockState{}, true
	}
	return s, false
}

func lockModel(initial []any) porcupine.Model {
	nondeterministic := porcupine.NondeterministicModel{
		Init:  func() []any { return initial },
		Step:  func(state, input, _ any) []any { return lockSteps(state.(lockState), input.(lockOp)) },
		Equal: func(x, y any) bool { return x == y },
	}
	return nondeterministic.ToModel()
}

const (
	pieceSize    = 40000       // operations that are checked at once
	smallest     = 30          // a piece of so many is not halved any more
	pieceLimit   = time.Second // for one piece; ten times that for the smallest
	clockErrors  = 3 * ms      // Redis counts in milliseconds, and rounds down
	stillPending = math.MaxInt64
	// longestFlight is how late an operation without an answer can still be executed: no
	// fault holds a command or a server for longer.
	longestFlight = 5 * second
)

// apart are the kinds of locks that the model does not know: the order of a fair lock and the tokens of a fenced one are checks of
// their own, some are passed on to others than those who acquire them, and nobody else wants what is held.
var apart = []string{"fair", "fenced", "gift", "tick", "held"}

// linear checks every lock's operations. "Unknown" is no pass.
func (a *analysis) linear() {
	for _, lock := range sortedKeys(a.ops) {
		if kind, _, _ := strings.Cut(lock, ":"); slices.Contains(apart, kind) {
			continue
		}
		ops := slices.DeleteFunc(slices.Clone(a.ops[lock]), func(e event) bool { return !modelled(e) })
		if len(ops) == 0 {
			continue
		}
		ops = withoutEmpty(ops)
		slices.SortFunc(ops, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
		for from := 0; from < len(ops); from += pieceSize {
			a.piece(lock, ops, from, min(from+pieceSize, len(ops)))
		}
	}
}

// modelled reports whether the model has an operation. An acquire that yielded has no
// effect, and may reply "busy" in any state.
func modelled(e event) bool {
	kind, _, _ := strings.Cut(e.Verb, ".")
	return (kind == "rlock" || kind == "rwlock") && !e.yielded() && (e.Unknown || len(e.Answer) > 0 || e.Verb == "rlock.force")
}

// withoutEmpty leaves out the last releases that found nothing. Undos send many of them,
// and each doubles the search; a hold that a release did not find is the business of the
// check of losses.
func withoutEmpty(ops []event) []event {
	return slices.DeleteFunc(ops, func(op event) bool {
		return strings.HasSuffix(op.Verb, ".release") && op.Count == 0 && !op.Unknown && op.Answer[0] < 0
	})
}

// piece checks the operations that were called in one stretch. Whatever was under way
// at its beginning or end may or may not have had its effect in it. What cannot be
// decided in time is halved.
func (a *analysis) piece(lock string, ops []event, from, to int) {
	start, end := int64(math.MinInt64), int64(math.MaxInt64)
	if from > 0 {
		start = ops[from].Call
	}
	if to < len(ops) {
		end = ops[to].Call
	}
	initial := []any{lockState{}}
	var history, expiries []porcupine.Operation // the latter of initial's owners
	for _, o := range living(ops[:from], start) {
		op := lockOp{owner: o.Owner, reads: o.Reads, beside: o.Beside, arm: anyArm}
		if o.Reads { // any number of them may be there
			op.verb, op.unknown = "acquire", true
			history = append(history, porcupine.Operation{Input: op, Call: start - 1, Return: start - 1})
		}
		op.verb, op.unknown = "expire", false
		expiry := porcupine.Operation{Input: op, Call: start, Return: stillPending}
		if o.Reads {
			history = append(history, expiry)
		} else {
			initial = append(initial, lockState{owner: o.Owner, count: anyCount, arm: anyArm})
			expiries = append(expiries, expiry)
		}
	}
	found := foundBy(ops)
	for i, e := range ops[:to] {
		if i >= from || lastEffect(e) >= start {
			history = append(history, operationsOf(ops, i, start, end, found)...)
		}
	}
	limit := pieceLimit
	if to-from <= smallest {
		limit *= 10
	}
	result := decideFrom(initial, expiries, history, limit)
	if result == porcupine.Unknown && to-from > smallest {
		a.piece(lock, ops, from, (from+to)/2)
		a.piece(lock, ops, (from+to)/2, to)
		return
	}
	a.figures.Histories++
	a.figures.Operations += len(history) + len(expiries)
	switch result {
	case porcupine.Illegal:
		a.figures.Illegal++
		a.blame(checkLinear, lock, ops[from].Call, "no order explains the answers to operations %d to %d of it", from, to)
	case porcupine.Unknown:
		a.figures.Undecided++
		a.blame(checkUndecided, lock, ops[from].Call, "operations %d to %d of it could not be decided in %v", from, to, limit)
	}
}

// living are the owners that may have the lock at a moment, by what was sent before, each as its first operation has it. A
// release that found nothing proves nothing if it may have overtaken the acquire.
func living(before []event, at int64) (alive []event) {
	type owner struct {
		event
		armed    int64 // at the latest
		expires  int64 // at the latest
		released bool
	}
	owners := map[string]*owner{}
	for _, op := range before {
		o := owners[op.Owner]
		switch {
		case op.Owner == "":
		case !strings.HasSuffix(op.Verb, ".release"):
			if !op.Unknown && op.Answer[0] != 1 {
				continue
			}
			if o == nil {
				o = &owner{event: op}
				owners[op.Owner] = o
			}
			o.armed = max(o.armed, lastEffect(op))
			o.expires = max(o.expires, lastEffect(op)+op.Lease+longestFlight)
		case o != nil && op.Count == 0 && !op.Unknown && op.Time < at:
			o.released = o.released || op.Answer[0] > 0 || op.Call > o.armed
		}
	}
	for _, id := range sortedKeys(owners) {
		if o := owners[id]; !o.released && o.expires >= at {
			alive = append(alive, o.event)
		}
	}
	return alive
}

// lastEffect is when an operation was executed at the latest.
func lastEffect(e event) int64 {
	if e.Unknown {
		return max(e.Time, e.Call) + longestFlight
	}
	return e.Time
}

// foundBy tells of each owner when a release found that it had the lock. Of one with several copies of its acquire nobody
// knows which of them was executed.
func foundBy(ops []event) map[string]int64 {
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
		if _, known := found[op.Owner]; !known && strings.HasSuffix(op.Verb, ".release") && !op.Unknown && op.Answer[0] == 1 {
			found[op.Owner] = op.Time
		}
	}
	return found
}

// operationsOf makes the model's operations of one that was sent: itself, and the end of
// the lease that it set.
func operationsOf(ops []event, i int, start, end int64, found map[string]int64) []porcupine.Operation {
	e := ops[i]
	_, verb, _ := strings.Cut(e.Verb, ".")
	op := lockOp{verb, e.Owner, e.Reads, e.Beside, int64(e.Count), i, e.Unknown, e.Answer}
	call, back := max(e.Call, start), lastEffect(e)
	if at := found[e.Owner]; e.Unknown && op.verb == "acquire" && e.Count == 0 && at > 0 {
		op.unknown, op.answer, back = false, []int64{1, 1}, at
	}
	if back >= end || e.Call < start {
		op.unknown, back = true, max(back, call)
	}
	list := []porcupine.Operation{{Input: op, Call: call, Return: back}}
	arms := (op.verb == "acquire" || op.verb == "renew") && (op.unknown || op.answer[0] == 1)
	expires := e.Call + e.Lease - clockErrors
	if arms && expires < end && !releasedBefore(ops[i:], e, expires) {
		list = append(list, porcupine.Operation{
			Input: lockOp{verb: "expire", owner: e.Owner, reads: e.Reads, arm: i}, Call: max(expires, start), Return: max(lastEffect(e)+e.Lease+longestFlight, start),
		})
	}
	return list
}

// releasedBefore tells whether what an operation armed was freed for certain before a moment: by a release that cannot have overtaken it.
func releasedBefore(ops []event, armed event, at int64) bool {
	for _, op := range ops {
		if op.Call > at {
			return false
		}
		if op.Owner == armed.Owner && op.Call > lastEffect(armed) && strings.HasSuffix(op.Verb, ".release") && op.Count == 0 && !op.Unknown && op.Time < at {
			return true
		}
	}
	return false
}
