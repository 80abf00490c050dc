package script

import (
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// atomicScript stands for the generic all-or-nothing operation that dispatch.lua
// implements itself.
var atomicScript = New("all", "")

// Atomic combines ops into one all-or-nothing operation. The members run in order until
// one replies with anything but {1, ...}. The earlier members are then rolled back in
// reverse order, within the same script call.
//
// Every member's script must have a Rollback, and the members must satisfy
// Topology.CanShareCall. Use Reply.Split to decode the reply.
func Atomic(ops []Op) Op {
	op := Op{Script: ops[0].Script.Atomic, Keys: make([]string, 0, len(ops)), members: ops}
	for i := range ops {
		op.Keys, op.trust = append(op.Keys, ops[i].Keys...), max(op.trust, ops[i].trust)
		if op.Script == nil || ops[i].Script != ops[0].Script {
			op.Script = atomicScript
		}
	}
	return op
}

// ErrRolledBack means that a member of an Atomic operation had no effect, because another
// member failed. Its class is NotExecuted.
var ErrRolledBack = errors.New("holdfast: rolled back because another member failed")

// ErrSplit means that an Atomic operation was not executed, because its keys may be on
// different servers. The caller retries it in parts (see Topology.CanShareCall). Its class
// is NotExecuted.
var ErrSplit = errors.New("holdfast: the keys may be on different servers")

// crossSlotError returns the error for an operation that Redis refused with CROSSSLOT. An
// Atomic operation may have been built before the endpoint was known to enforce slots,
// and can be split. Otherwise the keys of a single lock are in different slots, and no
// retry can help.
func crossSlotError(op *Op, err error) error {
	if op.members != nil && len(memberSlots(op)) > 1 {
		return ErrSplit
	}
	return fmt.Errorf("%w: the cluster or proxy puts %q in different slots; check the name and any key-prefix hook",
		err, op.Keys)
}

// memberSlots returns the slots of the first keys of an Atomic operation's members.
func memberSlots(op *Op) map[int]bool {
	found := map[int]bool{}
	for i := range op.members {
		found[keys.Slot(op.members[i].Keys[0])] = true
	}
	return found
}

// Split splits the reply to an Atomic operation into the replies to its n members. If a
// member failed, it gets its own reply, and the others get ErrRolledBack. If the
// operation returned an error, every member gets that error.
func (r Reply) Split(n int) []Reply {
	members := make([]Reply, n)
	if r.splitUniform(members) {
		return members
	}
	failed, err := r.Ints(1)
	if err == nil {
		err = r.splitList(int(failed[0]), members)
	}
	for _, member := range members {
		if member.Err != nil && !errors.Is(member.Err, ErrRolledBack) {
			err = fmt.Errorf("%w: %v", errUnexpectedReply, r.Values)
		}
	}
	return failAllIf(err, members)
}

// splitBatch splits the reply of a Batch variant into the replies to its n operations,
// which succeed or fail independently.
func (r Reply) splitBatch(n int) []Reply {
	members := make([]Reply, n)
	failed, err := r.Ints(1)
	switch {
	case r.splitUniform(members):
		return members
	case err != nil:
	case failed[0] != 0:
		err = fmt.Errorf("%w: %v", errUnexpectedReply, r.Values)
	default:
		err = r.splitList(0, members)
	}
	return failAllIf(err, members)
}

// splitUniform reports whether the reply is {1, n}, which applies to every member. If so,
// it copies the reply to all members.
func (r Reply) splitUniform(members []Reply) bool {
	if len(r.Values) != 2 || r.Values[0] != int64(1) {
		return false
	}
	if _, ok := r.Values[1].(int64); !ok {
		return false
	}
	for i := range members {
		members[i] = r
	}
	return true
}

// failAllIf replaces every member's reply with err, unless err is nil.
func failAllIf(err error, members []Reply) []Reply {
	for i := range members {
		if err != nil {
			members[i] = Reply{Err: err}
		}
	}
	return members
}

// splitList decodes {0, reply, reply, ...} or {failed, reply} into members. failed is the
// 1-based index of the member that failed, or 0.
func (r Reply) splitList(failed int, members []Reply) error {
	given := r.Values[1:]
	want := len(members)
	if failed > 0 {
		want = 1
	}
	if failed < 0 || failed > len(members) || len(given) != want {
		return fmt.Errorf("%w: %v", errUnexpectedReply, r.Values)
	}
	for i := range members {
		members[i].Err = ErrRolledBack
	}
	for i, member := range given {
		if failed > 0 {
			i = failed - 1
		}
		reply := parseReply(member)
		// A member that failed cannot report success.
		if failed > 0 && len(reply.Values) > 0 && reply.Values[0] == int64(1) {
			return fmt.Errorf("%w: %v", errUnexpectedReply, r.Values)
		}
		members[i] = reply
	}
	return nil
}
