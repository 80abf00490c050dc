package main

import (
	"context"
	"errors"
	"sync/atomic"
)

// A comparison is three rows of the table: a variant of holdfast, the control that it is
// compared with in the same round, and their ratio.
type comparison struct {
	variant, control figure
	ratio            figure
}

// newComparison returns the rows of a comparison of throughputs. control describes the
// control in its row's name.
func newComparison(name, control, unit string) comparison {
	return comparison{
		variant: figure{Name: name, Unit: unit, Better: higher},
		control: figure{Name: name + ": " + control, Unit: unit, Better: higher},
		ratio:   figure{Name: name + ": ratio of the two", Unit: "x", Better: higher},
	}
}

func (c comparison) readings(variant, control float64) []reading {
	values := []reading{{c.variant, variant}, {c.control, control}}
	if control > 0 {
		values = append(values, reading{c.ratio, variant / control})
	}
	return values
}

// alternate returns a workload that measures two throughputs in each round, in
// alternating order.
func alternate(name string, c comparison, runVariant, runControl func(context.Context, *bench) (float64, error)) workload {
	var runs atomic.Int64
	run := func(ctx context.Context, b *bench, _ peer) ([]reading, error) {
		var variant, control float64
		var first, second error
		if runs.Add(1)%2 == 1 {
			control, first = runControl(ctx, b)
			variant, second = runVariant(ctx, b)
		} else {
			variant, first = runVariant(ctx, b)
			control, second = runControl(ctx, b)
		}
		return c.readings(variant, control), errors.Join(first, second)
	}
	return workload{name: name, rounds: everyRound, fits: isSubject, run: run}
}

// compareWithPlainLock returns a workload that compares the throughput of another lock
// type with that of the plain lock.
func compareWithPlainLock(name string, c comparison, runVariant, runControl func(*holdfastLocker) []operation) workload {
	return alternate(name, c,
		func(ctx context.Context, b *bench) (float64, error) { return b.rateWithoutRestore(ctx, runVariant) },
		func(ctx context.Context, b *bench) (float64, error) { return b.rateWithoutRestore(ctx, runControl) })
}

// rateWithoutRestore measures the throughput of the operations with a new client on an
// empty server. It denies RESTORE, so that the plain lock uses a script like all other
// types.
func (b *bench) rateWithoutRestore(ctx context.Context, work func(*holdfastLocker) []operation) (_ float64, err error) {
	if err := errors.Join(flush(ctx, b.redis.Addr()), setACL(ctx, b.redis.Addr(), "-restore")); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, setACL(context.WithoutCancel(ctx), b.redis.Addr(), "+restore")) }()
	l, err := openHoldfast(b.redis.Addr(), lease)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	result := b.drive(ctx, work(l.(*holdfastLocker)))
	return result.perSecond(), result.problem()
}
