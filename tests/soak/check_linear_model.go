package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// This file is the sequential model of a plain or read/write lock, against which
// Porcupine checks the replies.

// A lockState is the state of a lock in Redis.
type lockState struct {
	owner   string    // the exclusive owner or writer; "": none
	count   int64     // anyCount: unknown
	leaseOp int       // the operation that set the lease; anyLeaseOp: unknown
	readers readerSet // of a read/write lock
}

const (
	anyCount   = -1
	anyLeaseOp = -1
)

// A lockOp is an input of the model.
type lockOp struct {
	verb       string // acquire, renew, release, force, expire
	owner      string
	reads      bool
	underWrite string // the writer under whose hold it reads
	count      int64
	leaseOp    int
	unknown    bool
	reply      []int64
}

func lockModel(initial []any) porcupine.Model {
	nondeterministic := porcupine.NondeterministicModel{
		Init:  func() []any { return initial },
		Step:  func(state, input, _ any) []any { return lockSteps(state.(lockState), input.(lockOp)) },
		Equal: func(x, y any) bool { return x == y },
	}
	return nondeterministic.ToModel()
}

// lockSteps returns the states to which an operation may lead. It returns none if the
// reply is impossible in state s.
func lockSteps(s lockState, op lockOp) []any {
	if op.unknown {
		if next, ok := applyOp(s, op); ok && next != s {
			return []any{s, next}
		}
		return []any{s}
	}
	leaseOp, own := s.has(op)
	switch op.verb {
	case "expire":
		if own && (leaseOp == op.leaseOp || leaseOp == anyLeaseOp) {
			return []any{s.without(op)}
		}
		return []any{s}
	case "force":
		return []any{lockState{}}
	}
	switch op.reply[0] {
	case 0: // busy
		yields := op.reads && len(op.reply) > 2 // to a waiting writer
		if own || !yields && s.admits(op) {
			return nil
		}
		return []any{s}
	case -1: // not held
		if own {
			return nil
		}
		return []any{s}
	}
	next, ok := applyOp(s, op)
	if !ok || op.verb == "acquire" && !op.reads && next.count != anyCount && len(op.reply) > 1 && next.count != op.reply[1] {
		return nil
	}
	return []any{next}
}

// applyOp returns the state after an operation is executed, and false if it has no
// effect.
func applyOp(s lockState, op lockOp) (lockState, bool) {
	if op.reads {
		return applyReadOp(s, op)
	}
	own := s.owner == op.owner
	switch {
	case op.verb == "acquire" && s.admits(op) && op.count == 0:
		return lockState{owner: op.owner, count: 1, leaseOp: op.leaseOp}, true
	case op.verb == "acquire" && own:
		count := s.count
		if count != anyCount {
			count = max(count, op.count+1)
		}
		return lockState{op.owner, count, op.leaseOp, s.readers}, true
	case op.verb == "renew" && own:
		return lockState{op.owner, s.count, op.leaseOp, s.readers}, true
	case op.verb == "release" && own && op.count == 0:
		return s.without(op), true
	case op.verb == "release" && own:
		count := s.count
		if count != anyCount {
			count = min(count, op.count)
		}
		return lockState{op.owner, count, s.leaseOp, s.readers}, true
	case op.verb == "force":
		return lockState{}, true
	}
	return s, false
}

// applyReadOp is applyOp for the read lock. It ignores the readers' hold counts.
func applyReadOp(s lockState, op lockOp) (lockState, bool) {
	_, own := s.has(op)
	switch {
	case op.verb == "acquire" && (own || op.count == 0 && s.admits(op)), op.verb == "renew" && own:
		s.readers = s.readers.with(op.owner, op.leaseOp)
	case op.verb == "release" && own && op.count == 0:
		return s.without(op), true
	case op.verb == "release" && own:
	default:
		return s, false
	}
	return s, true
}

// has reports whether the operation's owner holds the side of the lock that the operation
// concerns, and which operation set its lease.
func (s lockState) has(op lockOp) (leaseOp int, own bool) {
	if op.reads {
		return s.readers.of(op.owner)
	}
	return s.leaseOp, s.owner == op.owner
}

// admits reports whether a new owner may acquire the lock.
func (s lockState) admits(op lockOp) bool {
	if op.reads {
		return s.owner == "" || s.owner == op.underWrite
	}
	return s.owner == "" && s.readers == ""
}

// without returns the state after the operation's owner has left.
func (s lockState) without(op lockOp) lockState {
	if op.reads {
		s.readers = s.readers.without(op.owner)
		return s
	}
	return lockState{readers: s.readers}
}

// A readerSet lists the readers of a lock in sorted order, each with the operation that
// set its lease. It is a string so that states are comparable.
type readerSet string

// of returns the operation that set a reader's lease, and whether owner is a reader.
func (r readerSet) of(owner string) (leaseOp int, reads bool) {
	for one := range strings.FieldsSeq(string(r)) {
		if rest, own := strings.CutPrefix(one, owner+"="); own {
			leaseOp, _ = strconv.Atoi(rest)
			return leaseOp, true
		}
	}
	return 0, false
}

// with returns the set in which leaseOp has set the lease of owner.
func (r readerSet) with(owner string, leaseOp int) readerSet {
	all := append(strings.Fields(string(r.without(owner))), fmt.Sprintf("%s=%d", owner, leaseOp))
	slices.Sort(all)
	return readerSet(strings.Join(all, " "))
}

func (r readerSet) without(owner string) readerSet {
	all := slices.DeleteFunc(strings.Fields(string(r)), func(one string) bool { return strings.HasPrefix(one, owner+"=") })
	return readerSet(strings.Join(all, " "))
}
