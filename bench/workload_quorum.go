package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// quorumServers is the number of independent servers of a quorum lock.
const quorumServers = 5

func quorumFigure(callers int) figure {
	return figure{Name: fmt.Sprintf("quorum lock on five servers, %s", count(callers, "caller")), Unit: "pairs/s", Better: higher}
}

// quorumPairs measures uncontended pairs of quorum locks.
func quorumPairs(callers int) workload {
	run := func(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
		addrs, err := b.quorum(ctx)
		if err != nil {
			return nil, err
		}
		l, err := p.openQuorum(addrs, lease)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, l.Close()) }()
		result := b.drive(ctx, pairOperations(l, callers))
		return []reading{{quorumFigure(callers), result.perSecond()}}, result.problem()
	}
	fits := func(p peer) bool { return p.openQuorum != nil }
	return workload{name: fmt.Sprintf("quorum/%d", callers), rounds: everyRound, fits: fits, run: run}
}

// quorum starts the quorum's servers if necessary, flushes them and returns their
// addresses.
func (b *bench) quorum(ctx context.Context) (addrs []string, err error) {
	for len(b.servers) < quorumServers {
		s, err := redistest.Launch()
		if err != nil {
			return nil, err
		}
		b.servers = append(b.servers, s)
	}
	for _, s := range b.servers {
		addrs = append(addrs, s.Addr())
		err = errors.Join(err, flush(ctx, s.Addr()))
	}
	return addrs, err
}
