package main

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast"
)

// groupSize is the number of names in a multi lock.
const groupSize = 3

func multiFigures(callers int) comparison {
	return newComparison(fmt.Sprintf("multi lock of three names, %s", count(callers, "caller")), "a single plain lock in its place", "pairs/s")
}

// multiPairs compares uncontended pairs of a multi lock with those of one plain lock.
func multiPairs(callers int) workload {
	return compareWithPlainLock(fmt.Sprintf("multi/%d", callers), multiFigures(callers),
		func(l *holdfastLocker) []operation { return multiOperations(l, callers) },
		func(l *holdfastLocker) []operation { return pairOperations(l, callers) })
}

// multiOperations returns the operations of callers that each cycle through their own
// multi locks.
func multiOperations(l *holdfastLocker, callers int) []operation {
	work := make([]operation, callers)
	for caller := range work {
		groups := make([]holdfast.Lock, namesPerCaller)
		for i := range groups {
			members := make([]holdfast.Lock, groupSize)
			for j := range members {
				members[j] = l.client.RLock(fmt.Sprintf("multi:%d:%d:%d", caller, i, j))
			}
			groups[i] = l.client.MultiLock(members...)
		}
		next := 0
		work[caller] = func(ctx context.Context) error {
			m := &holdfastMutex{lock: groups[next%len(groups)]}
			next++
			if err := m.Lock(ctx); err != nil {
				return err
			}
			return m.Unlock(ctx)
		}
	}
	return work
}
