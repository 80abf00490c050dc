package multilock

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/redlock"
)

// flatten lists what a multi lock is made of: each member once, nested multi locks as their
// own members. The error names what cannot be one.
func flatten(locks []locking.Lock) (parts []group.Part, err error) {
	if len(locks) == 0 {
		return nil, errors.New("holdfast: a multi lock has no members")
	}
	having := map[any][]int{} // which parts have a key
	var twice error
	for i, l := range locks {
		own, err := unfold(l)
		if err != nil {
			return nil, fmt.Errorf("holdfast: member %d of a multi lock%w", i+1, err)
		}
		for _, m := range own {
			members := m.Members()
			if slices.ContainsFunc(having[members[0].Key()], func(n int) bool { return same(parts[n], m) }) {
				continue
			}
			if twice == nil {
				twice = sameKey(parts, having, m)
			}
			for _, l := range members {
				having[l.Key()] = append(having[l.Key()], len(parts))
			}
			parts = append(parts, m)
		}
	}
	return parts, twice
}

// unfold is a lock itself, or what a multi lock is made of. The error goes on from the lock's number.
func unfold(l locking.Lock) ([]group.Part, error) {
	switch l.(type) {
	case *redlock.Lock, *Multi:
		g, _ := group.Of(l)
		switch part, isPart := l.(group.Part); {
		case g == nil:
			return nil, errors.New(" is nil")
		case g.Err != nil:
			return nil, fmt.Errorf(": %w", g.Err)
		case isPart:
			return []group.Part{part}, nil
		}
		return g.Parts, nil
	}
	single, err := group.Single(l)
	return []group.Part{single}, err
}

// same tells whether two parts are the same lock.
func same(p, q group.Part) bool {
	return isQuorum(p) == isQuorum(q) && group.SameMembers(p.Members(), q.Members())
}

func isQuorum(part group.Part) bool {
	_, is := part.(*redlock.Lock)
	return is
}

// split sorts the parts of a multi lock into plain or fair locks and quorum locks.
func split(parts []group.Part) (single []*engine.Lock, quorums []*redlock.Lock) {
	for _, part := range parts {
		switch l := part.(type) {
		case *engine.Lock:
			single = append(single, l)
		case *redlock.Lock:
			quorums = append(quorums, l)
		}
	}
	return single, quorums
}

// sameKey refuses a part that has a key of one before it: a plain and a fair lock of one name, or a lock
// that is a member of a quorum lock too. They would wait for each other.
func sameKey(parts []group.Part, having map[any][]int, part group.Part) error {
	first, name := len(parts), ""
	for _, l := range part.Members() {
		if before := having[l.Key()]; len(before) > 0 && before[0] < first {
			first, name = before[0], l.Name()
		}
	}
	if first == len(parts) {
		return nil
	}
	return fmt.Errorf("holdfast: a multi lock contains %q twice, as %s and as %s: both use the same key and would deadlock",
		name, kindOf(parts[first]), kindOf(part))
}

func kindOf(part group.Part) string {
	if l, ok := part.(*engine.Lock); ok {
		return l.Kind()
	}
	return "a member of " + part.Name()
}

// inOrder sorts members into the order in which they are acquired.
func inOrder(members []*engine.Lock) []*engine.Lock {
	sorted := slices.Clone(members)
	slices.SortStableFunc(sorted, func(a, b *engine.Lock) int { return a.Compare(b) })
	return sorted
}
