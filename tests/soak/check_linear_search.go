package main

import (
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// decideFrom searches for an order that starts in one of the initial states: a free lock,
// or one of the possible holders, whose lease may expire. At most one of them held the
// lock, so it first tries each on its own. Trying all together would search every subset
// of their expiries.
func decideFrom(initial []any, expiries, history []porcupine.Operation, limit time.Duration) porcupine.CheckResult {
	if len(expiries) > 1 {
		for i := range initial {
			own := history
			if i > 0 {
				own = append(slices.Clip(history), expiries[i-1])
			}
			if decide(initial[i:i+1], own, limit/time.Duration(len(initial))) == porcupine.Ok {
				return porcupine.Ok
			}
		}
	}
	return decide(initial, append(slices.Clip(history), expiries...), limit)
}

// decide searches for an order. Each unanswered operation doubles the search, although
// few of them matter: an unanswered acquire that no release found may never have been
// executed. So decide first omits all such owners, then includes one, then two, and only
// then all. An order that omits them is valid for the whole history.
func decide(initial []any, history []porcupine.Operation, limit time.Duration) porcupine.CheckResult {
	history = withoutIneffective(initial, history)
	uncertain := uncertainOwners(history)
	model := lockModel(initial)
	if slices.ContainsFunc(history, func(o porcupine.Operation) bool { return o.Input.(lockOp).reads }) {
		history, uncertain = withoutUncertainOwners(history, uncertain), nil
		if porcupine.CheckOperationsTimeout(model, assumeSentLate(history), limit/4) == porcupine.Ok {
			return porcupine.Ok
		}
	}
	deadline := time.Now().Add(limit)
	for size := range 3 {
		for chosen := range subsets(uncertain, size) {
			subset := slices.DeleteFunc(slices.Clone(history), func(o porcupine.Operation) bool {
				owner := o.Input.(lockOp).owner
				return slices.Contains(uncertain, owner) && !slices.Contains(chosen, owner)
			})
			if porcupine.CheckOperationsTimeout(model, subset,
				min(limit/4, max(time.Until(deadline), time.Millisecond))) == porcupine.Ok {
				return porcupine.Ok
			}
			if time.Now().After(deadline) {
				break
			}
		}
	}
	return porcupine.CheckOperationsTimeout(model, history, limit)
}

// subsets yields all subsets of the given size, which must be at most 2.
func subsets(names []string, size int) func(yield func([]string) bool) {
	return func(yield func([]string) bool) {
		switch size {
		case 0:
			yield(nil)
		case 1:
			for i := range names {
				if !yield(names[i : i+1]) {
					return
				}
			}
		case 2:
			for i := range names {
				for j := range i {
					if !yield([]string{names[i], names[j]}) {
						return
					}
				}
			}
		}
	}
}

// withoutUncertainOwners omits the owners that may or may not have held the lock, and the
// rejections that they may have caused. They have no other effect on the remaining
// owners. Any number of readers can hold a lock, so trying subsets of them would not
// terminate.
func withoutUncertainOwners(history []porcupine.Operation, uncertain []string) (kept []porcupine.Operation) {
	var mayHold []span // when each of them may have held the lock
	for _, owner := range uncertain {
		s := span{from: endOfTime}
		for _, o := range history {
			if o.Input.(lockOp).owner == owner {
				s = span{min(s.from, o.Call), max(s.to, o.Return)}
			}
		}
		mayHold = append(mayHold, s)
	}
	for _, o := range history {
		op := o.Input.(lockOp)
		rejected := len(op.reply) > 0 && op.reply[0] == 0
		explained := func(s span) bool { return s.from <= o.Return && o.Call <= s.to }
		if !slices.Contains(uncertain, op.owner) && !(rejected && slices.ContainsFunc(mayHold, explained)) {
			kept = append(kept, o)
		}
	}
	return kept
}

// assumeSentLate assumes that an operation whose reply took over a second was executed
// just before that reply, because its process froze before sending it. Porcupine would
// try the earliest time first, and backtrack much later. An order within the narrower
// intervals is valid for the original ones.
func assumeSentLate(history []porcupine.Operation) []porcupine.Operation {
	history = slices.Clone(history)
	for i := range history {
		if o := &history[i]; !o.Input.(lockOp).unknown && o.Input.(lockOp).verb != "expire" && o.Return-o.Call > second {
			o.Call = o.Return - 100*ms
		}
	}
	return history
}

// mayAcquire reports whether an operation may have made its owner a holder.
func mayAcquire(op lockOp) bool {
	return op.verb == "acquire" && (op.unknown || op.reply[0] == 1)
}

// uncertainOwners returns the owners that may have held the lock although no reply proves
// it. The reply to an operation that may have taken effect in another segment is no proof.
func uncertainOwners(history []porcupine.Operation) (owners []string) {
	confirmed := map[string]bool{}
	for _, o := range history {
		if op := o.Input.(lockOp); !op.unknown && len(op.reply) > 0 && op.reply[0] > 0 {
			confirmed[op.owner] = true
		}
	}
	for _, o := range history {
		if op := o.Input.(lockOp); mayAcquire(op) && !confirmed[op.owner] && !slices.Contains(owners, op.owner) {
			owners = append(owners, op.owner)
		}
	}
	return owners
}

// withoutIneffective omits the unanswered operations of owners that never held the lock.
// It also merges the unanswered final releases of an owner that acquired at most once,
// because only one of them can have had an effect.
func withoutIneffective(initial []any, history []porcupine.Operation) (kept []porcupine.Operation) {
	acquires := map[string]int{}
	for _, state := range initial {
		acquires[state.(lockState).owner]++
	}
	for _, o := range history {
		if op := o.Input.(lockOp); mayAcquire(op) && op.count == 0 {
			acquires[op.owner]++
		}
	}
	release := map[string]int{} // the index of each owner's unanswered release
	for _, o := range history {
		op := o.Input.(lockOp)
		if op.unknown && op.verb != "force" && acquires[op.owner] == 0 {
			continue
		}
		if op.unknown && op.verb == "release" && op.count == 0 && acquires[op.owner] == 1 {
			if i, seen := release[op.owner]; seen {
				kept[i].Call = min(kept[i].Call, o.Call)
				kept[i].Return = max(kept[i].Return, o.Return)
				continue
			}
			release[op.owner] = len(kept)
		}
		kept = append(kept, o)
	}
	return kept
}
