package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast"
)

// restoreThroughput returns the rows for the throughput with and without RESTORE.
func restoreThroughput(callers int) comparison {
	return newComparison("RESTORE, "+count(callers, "caller"), "WithoutRestore", "pairs/s")
}

// restoreCPU returns the rows for Redis's CPU time with and without RESTORE.
func restoreCPU(callers int) comparison {
	c := newComparison("RESTORE, "+count(callers, "caller")+", Redis CPU", "WithoutRestore", "us/pair")
	c.variant.Better, c.control.Better, c.ratio.Better = lower, lower, lower
	return c
}

// restorePairs compares uncontended pairs of a default client, which acquires free locks
// with RESTORE, with those of a client that always uses a script.
func restorePairs(callers int) workload {
	share := figure{Name: "RESTORE, " + count(callers, "caller") + ": acquires that used it", Unit: "%"}
	round := 0
	run := func(ctx context.Context, b *bench, _ peer) (_ []reading, err error) {
		options := [2][]holdfast.Option{nil, {holdfast.WithoutRestore()}}
		var costs [2]pairCost
		for i := range options {
			n := (round + i) % len(options)
			if costs[n], err = b.measurePairCost(ctx, callers, options[n]); err != nil {
				return nil, err
			}
		}
		round++
		with, without := costs[0], costs[1]
		return slices.Concat(
			restoreThroughput(callers).readings(with.perSecond, without.perSecond),
			restoreCPU(callers).readings(with.redisMicros, without.redisMicros),
			[]reading{{share, 100 * with.restores}},
		), nil
	}
	return workload{name: fmt.Sprintf("restore/%d", callers), rounds: everyRound, fits: isSubject, run: run}
}

// A pairCost is the outcome of running uncontended pairs.
type pairCost struct {
	perSecond   float64
	redisMicros float64 // Redis's CPU time per pair
	restores    float64 // RESTORE commands per pair
}

// measurePairCost runs uncontended pairs with a new client that has the given options.
func (b *bench) measurePairCost(ctx context.Context, callers int, opts []holdfast.Option) (_ pairCost, err error) {
	server, err := openStats(b.redis.Addr())
	defer server.close()
	if err != nil {
		return pairCost{}, err
	}
	l, err := openHoldfastWith(b.redis.Addr(), lease, opts...)
	if err != nil {
		return pairCost{}, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()

	before, beforeErr := server.read()
	result := b.drive(ctx, pairOperations(l, callers))
	after, afterErr := server.read()
	pairs := float64(max(1, result.total))
	return pairCost{
		perSecond:   result.perSecond(),
		redisMicros: 1e6 * (after.cpu - before.cpu) / pairs,
		restores:    (after.calls("restore") - before.calls("restore")) / pairs,
	}, errors.Join(beforeErr, afterErr, result.problem())
}
