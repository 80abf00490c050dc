package script

import (
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// all is the verb of dispatch.lua's own.
var all = New("all", "")

// All makes one operation of several, all or nothing: they run in their order until one
// does not answer {1, ...}; then those before it are taken back in reverse, within the
// same script. Each must have a verb with an Undo, and all must be Together. Shares reads the answer.
func Atomic(ops []Op) Op {
	op := Op{Script: ops[0].Script.Atomic, Keys: make([]string, 0, len(ops)), ops: ops}
	for i := range ops {
		op.Keys = append(op.Keys, ops[i].Keys...)
		if op.Script == nil || ops[i].Script != ops[0].Script {
			op.Script = all
		}
	}
	return op
}

// ErrUndone: nothing of this operation is left, because another one of its All was not
// possible. Its class is NotExecuted.
var ErrRolledBack = errors.New("holdfast: taken back with the others")

// ErrSplit: nothing of an All was executed, because its keys may be on different servers.
// The caller retries in parts (Together). Its class is NotExecuted.
var ErrSplit = errors.New("holdfast: the keys may be on different servers")

// crossed is what an operation is told that Redis refused with CROSSSLOT. If it is an All it may
// have been made before anybody knew that slots matter. Otherwise the keys of one lock are
// in several slots, which no other way of asking can change.
func crossed(op *Op, err error) error {
	if op.ops != nil && len(slots(op)) > 1 {
		return ErrSplit
	}
	return fmt.Errorf("%w: the cluster or proxy puts %q in different slots; check the name and any key-prefix hook", err, op.Keys)
}

// slots are those of the operations of an All, each by its first key.
func slots(op *Op) map[int]bool {
	found := map[int]bool{}
	for i := range op.ops {
		found[keys.Slot(op.ops[i].Keys[0])] = true
	}
	return found
}

// Shares splits the answer to an All of n operations into theirs. If one of them was not
// possible, that one has its answer and the others ErrUndone. An error is everybody's.
func (a Reply) Split(n int) []Reply {
	shares := make([]Reply, n)
	if a.alike(shares) {
		return shares
	}
	failed, err := a.Ints(1)
	if err == nil {
		err = a.split(int(failed[0]), shares)
	}
	for _, share := range shares {
		if share.Err != nil && !errors.Is(share.Err, ErrRolledBack) {
			err = fmt.Errorf("%w: %v", errReply, a.Values)
		}
	}
	return everybodys(err, shares)
}

// each splits the answer to an Each: no operation's failure is another one's.
func (a Reply) each(n int) []Reply {
	shares := make([]Reply, n)
	failed, err := a.Ints(1)
	switch {
	case a.alike(shares):
		return shares
	case err != nil:
	case failed[0] != 0:
		err = fmt.Errorf("%w: %v", errReply, a.Values)
	default:
		err = a.split(0, shares)
	}
	return everybodys(err, shares)
}

// alike reads {1, n}, the answer of each of them, and tells whether that is what it is.
func (a Reply) alike(shares []Reply) bool {
	if len(a.Values) != 2 || a.Values[0] != int64(1) {
		return false
	}
	if _, ok := a.Values[1].(int64); !ok {
		return false
	}
	for i := range shares {
		shares[i] = a
	}
	return true
}

// everybodys makes an error, if there is one, that of all shares.
func everybodys(err error, shares []Reply) []Reply {
	for i := range shares {
		if err != nil {
			shares[i] = Reply{Err: err}
		}
	}
	return shares
}

// split reads {0, answer, answer, ...}, or {which one failed, its answer}.
func (a Reply) split(failed int, shares []Reply) error {
	given := a.Values[1:]
	want := len(shares)
	if failed > 0 {
		want = 1
	}
	if failed < 0 || failed > len(shares) || len(given) != want {
		return fmt.Errorf("%w: %v", errReply, a.Values)
	}
	for i := range shares {
		shares[i].Err = ErrRolledBack
	}
	for i, share := range given {
		if failed > 0 {
			i = failed - 1
		}
		answer := read(share)
		if failed > 0 && len(answer.Values) > 0 && answer.Values[0] == int64(1) { // one that failed does not say that it was done
			return fmt.Errorf("%w: %v", errReply, a.Values)
		}
		shares[i] = answer
	}
	return nil
}
