package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-go/holdfast"
)

var fairFigures = newComparison("hot fair lock: 32 callers in one process", "a plain lock in its place, not handed over", "sections/s")

// hotFair compares a fair lock with a plain lock when many callers of one process
// contend. Both use fixed leases, which disables the plain lock's local handoff.
var hotFair = compareWithPlainLock("fair", fairFigures,
	func(l *holdfastLocker) []operation { return contendOperations(l.client.FairLock("hot")) },
	func(l *holdfastLocker) []operation { return contendOperations(l.client.RLock("hot")) })

// contendOperations returns the operations of callers that contend for one lock. An
// operation fails if it finds another caller in the critical section.
func contendOperations(hot holdfast.Lock) []operation {
	var holding atomic.Int64
	one := func(ctx context.Context) error {
		hold, err := hot.Lock(ctx, holdfast.WithLease(lease))
		if err != nil {
			return err
		}
		holders := holding.Add(1)
		holding.Add(-1)
		if holders != 1 {
			err = fmt.Errorf("the lock was not exclusive: %d holders", holders)
		}
		return errors.Join(err, hold.Unlock(ctx))
	}
	work := make([]operation, hotCallers)
	for i := range work {
		work[i] = one
	}
	return work
}
