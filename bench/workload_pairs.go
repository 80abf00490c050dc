package main

import (
	"context"
	"errors"
	"fmt"
)

// namesPerCaller is the number of locks that a caller cycles through, like a service that
// locks one order after another.
const namesPerCaller = 16

// pairs measures uncontended pairs of lock and unlock.
func pairs(callers int) workload {
	f := pairsFigure(callers)
	run := func(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
		if p.pairs != nil {
			rate, err := p.pairs(ctx, b, callers)
			return []reading{{f, rate}}, err
		}
		l, err := p.open(b.redis.Addr(), lease)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, l.Close()) }()

		result := b.drive(ctx, pairOperations(l, callers))
		return []reading{{f, result.perSecond()}}, result.problem()
	}
	fits := func(p peer) bool { return anyLibrary(p) || p.upperBound }
	return workload{name: fmt.Sprintf("pairs/%d", callers), rounds: everyRound, fits: fits, run: run}
}

func pairsFigure(callers int) figure {
	return figure{Name: fmt.Sprintf("lock + unlock pairs, %s", count(callers, "caller")), Unit: "pairs/s", Better: higher}
}

// pairOperation returns the operation of one caller: a lock and unlock of its next name.
func pairOperation(l locker, caller int) operation {
	locks := make([]mutex, namesPerCaller)
	for i := range locks {
		locks[i] = l.Named(fmt.Sprintf("pairs:%d:%d", caller, i))
	}
	next := 0
	return func(ctx context.Context) error {
		m := locks[next%len(locks)]
		next++
		if err := m.Lock(ctx); err != nil {
			return err
		}
		return m.Unlock(ctx)
	}
}

// pairOperations returns the operations of that many callers, which share no names.
func pairOperations(l locker, callers int) []operation {
	work := make([]operation, callers)
	for i := range work {
		work[i] = pairOperation(l, i)
	}
	return work
}
