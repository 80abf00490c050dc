package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
)

const hotCallers = 32

var (
	hotRate         = figure{Name: "hot lock: 32 callers in one process", Unit: "sections/s", Better: higher}
	hotBusiestShare = figure{Name: "hot lock: share of the busiest caller (even: 3.1)", Unit: "%", Better: lower}
)

// hotLock measures one lock that many callers of one process contend for.
var hotLock = workload{name: "hot", rounds: everyRound, fits: anyGoLibrary, run: runHotLock}

func runHotLock(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
	l, err := p.open(b.redis.Addr(), lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()

	var (
		guarded guardedCount
		entered atomic.Int64
	)
	work := make([]operation, hotCallers)
	for i := range work {
		m := l.Named("hot")
		work[i] = func(ctx context.Context) error {
			if err := m.Lock(ctx); err != nil {
				return err
			}
			entered.Add(1)
			guarded.increment()
			return m.Unlock(ctx)
		}
	}
	result := b.drive(ctx, work)
	if got, want := guarded.n.Load(), entered.Load(); got != want {
		return nil, fmt.Errorf("the lock was not exclusive: the counter is %d after %d critical sections", got, want)
	}
	share := 100 * float64(slices.Max(result.counted)) / max(1, result.perSecond()*result.window.Seconds())
	return []reading{{hotRate, result.perSecond()}, {hotBusiestShare, share}}, result.problem()
}

// A guardedCount loses an increment if two callers are in the critical section together.
// Its load and store are atomic only for the race detector, which cannot see that a lock
// in Redis orders them.
type guardedCount struct{ n atomic.Int64 }

func (c *guardedCount) increment() {
	seen := c.n.Load()
	c.n.Store(seen + 1)
}
