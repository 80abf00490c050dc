package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A safeguard is a combination of holdfast's options against failover and data loss.
type safeguard struct {
	name        string
	acks, delay bool
}

// safeguards begins with the baseline.
var safeguards = []safeguard{
	{name: "no options"},
	{name: "replica acks", acks: true},
	{name: "recovery delay", delay: true},
	{name: "both options", acks: true, delay: true},
}

func (s safeguard) figure(callers int, suffix, unit string) figure {
	name := fmt.Sprintf("one replica, %s, %s%s", count(callers, "caller"), s.name, suffix)
	return figure{Name: name, Unit: unit, Better: higher}
}

func (s safeguard) rate(callers int) figure { return s.figure(callers, "", "pairs/s") }

func (s safeguard) ratio(callers int) figure { return s.figure(callers, ": ratio to no options", "x") }

func (s safeguard) perWait(callers int) figure {
	return s.figure(callers, ": acquires per WAIT", "acquires")
}

// A replicaResult is one measurement on the primary with a replica.
type replicaResult struct {
	rate    float64 // pairs per second
	perWait float64 // pairs per WAIT command; 0 if there was none
}

// readings reports the result in the rows of a safeguard. It fails if the library should
// have waited for the replica and did not.
func (r replicaResult) readings(s safeguard, callers int) ([]reading, error) {
	values := []reading{{s.rate(callers), r.rate}}
	switch {
	case !s.acks:
		return values, nil
	case r.perWait == 0:
		return nil, fmt.Errorf("%s: the primary received no WAIT", s.name)
	}
	return append(values, reading{s.perWait(callers), r.perWait}), nil
}

// replicaPairs measures uncontended pairs on a primary with one replica.
func replicaPairs(callers int) workload {
	round := 0
	run := func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		if err := b.startReplication(ctx); err != nil {
			return nil, err
		}
		if isRedisson(p) {
			if err := b.openRedissonWithReplica(); err != nil {
				return nil, err
			}
			return b.redissonWithReplica(callers)
		}
		round++
		return b.compareSafeguards(ctx, callers, round)
	}
	return workload{name: fmt.Sprintf("replica/%d", callers), rounds: everyRound, fits: holdfastOrRedisson, run: run}
}

// startReplication starts a primary and its replica unless they are running, and starts
// the recovery delays. These servers are never flushed, because that would restart the
// delays.
func (b *bench) startReplication(ctx context.Context) (err error) {
	if b.primary != nil {
		return nil
	}
	if b.primary, b.replica, err = redistest.LaunchWithReplica(); err != nil {
		return err
	}
	// Each number of acknowledgements has its own delay. Check starts them together.
	for _, s := range safeguards {
		l, err := b.openWithSafeguard(s)
		if err != nil {
			return err
		}
		if err := errors.Join(l.(*holdfastLocker).client.Check(ctx), l.Close()); err != nil {
			return err
		}
	}
	return nil
}

// compareSafeguards measures every safeguard. Each round starts with a different one.
func (b *bench) compareSafeguards(ctx context.Context, callers, round int) (values []reading, err error) {
	results := make([]replicaResult, len(safeguards))
	for i := range safeguards {
		n := (round + i) % len(safeguards)
		if results[n], err = b.holdfastWithReplica(ctx, safeguards[n], callers); err != nil {
			return nil, fmt.Errorf("%s: %w", safeguards[n].name, err)
		}
	}
	for i, s := range safeguards {
		own, err := results[i].readings(s, callers)
		if err != nil {
			return nil, err
		}
		values = append(values, own...)
		if baseline := results[0].rate; i > 0 && baseline > 0 {
			values = append(values, reading{s.ratio(callers), results[i].rate / baseline})
		}
	}
	return values, nil
}

func (b *bench) holdfastWithReplica(ctx context.Context, s safeguard, callers int) (_ replicaResult, err error) {
	l, err := b.openWithSafeguard(s)
	if err != nil {
		return replicaResult{}, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()

	// The first pair waits for the rest of the recovery delay.
	first, cancel := context.WithTimeout(ctx, b.settings.RecoveryDelay+time.Minute)
	defer cancel()
	if err := pairOperation(l, 0)(first); err != nil {
		return replicaResult{}, err
	}

	var result driveResult
	perWait, err := b.pairsPerWait(func() (float64, error) {
		result = b.drive(ctx, pairOperations(l, callers))
		return float64(result.total), result.problem()
	})
	return replicaResult{rate: result.perSecond(), perWait: perWait}, err
}

func (b *bench) openWithSafeguard(s safeguard) (locker, error) {
	var opts []holdfast.Option
	if s.acks {
		opts = append(opts, holdfast.WithReplicaAcks(1))
	}
	if s.delay {
		opts = append(opts, holdfast.WithRecoveryDelay(b.settings.RecoveryDelay))
	}
	return openHoldfastWith(b.primary.Addr(), b.settings.RecoveryDelay, opts...)
}

// redissonWithReplica reports Redisson in the rows in which holdfast also waits for the
// replica.
func (b *bench) redissonWithReplica(callers int) (values []reading, err error) {
	window := b.settings.Window
	if _, err := b.jvm.pairs(replicaClient, "lock", callers, window/4); err != nil {
		return nil, err
	}
	var result replicaResult
	result.perWait, err = b.pairsPerWait(func() (float64, error) {
		n, err := b.jvm.pairs(replicaClient, "lock", callers, window)
		result.rate = n / window.Seconds()
		return n, err
	})
	if err != nil {
		return nil, err
	}
	for _, s := range safeguards {
		if s.acks {
			own, err := result.readings(s, callers)
			if err != nil {
				return nil, err
			}
			values = append(values, own...)
		}
	}
	return values, nil
}

// pairsPerWait divides the number of pairs that run returns by the WAIT commands that the
// primary executed meanwhile. It returns 0 if there were none.
func (b *bench) pairsPerWait(run func() (pairs float64, err error)) (float64, error) {
	s, err := openStats(b.primary.Addr())
	defer s.close()
	if err != nil {
		return 0, err
	}
	before, err := s.read()
	if err != nil {
		return 0, err
	}
	pairs, err := run()
	if err != nil {
		return 0, err
	}
	after, err := s.read()
	waits := after.calls("wait") - before.calls("wait")
	if err != nil || waits == 0 {
		return 0, err
	}
	return pairs / waits, nil
}
