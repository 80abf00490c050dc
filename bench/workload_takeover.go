package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

const (
	takeoverNames   = 10_000
	takeoverTimeout = lease * 3 / 2 // so that a name whose release failed can expire
)

// A takeover measures how standbys acquire many names that are released together. Its
// value is the function through which they wait.
type takeover string

const (
	throughLock takeover = "Lock"
	throughLead takeover = "Lead"
)

func (t takeover) workload() workload {
	fits := func(p peer) bool { return isSubject(p) || t == throughLock && p.name == redislockPeer.name }
	return workload{name: "takeover/" + strings.ToLower(string(t)), rounds: oneRound, fits: fits, run: t.run}
}

func (t takeover) figures(ordinal string, names int) (duration, commands figure) {
	title := fmt.Sprintf("%s takeover of %s through %s: ", ordinal, count(names, "name"), t)
	return figure{Name: title + "until all are held", Unit: "s", Better: lower},
		figure{Name: title + "commands", Unit: "/name", Better: lower}
}

func (t takeover) run(ctx context.Context, b *bench, p peer) (readings []reading, _ error) {
	s := b.settings
	names := takeoverNames / s.Shrink
	// The timeout kills the children, which fails any call to them that is stuck.
	ctx, cancel := context.WithTimeout(ctx, 3*(s.StandbySettle+takeoverTimeout))
	defer cancel()
	server, err := openStats(b.redis.Addr())
	defer server.close()
	if err != nil {
		return nil, err
	}
	var g standbyGroup
	for range standbyProcesses {
		c, err := spawn(ctx)
		if err != nil {
			return nil, err
		}
		defer c.stop()
		g = append(g, c)
	}
	args := CandidateArgs{Peer: p.name, Addr: b.redis.Addr(), Names: names, Through: t, Poll: s.TakeoverPoll}
	if _, err := callAll[struct{}](g, "OpenCandidates", args); err != nil {
		return nil, err
	}
	start := time.Now()
	if _, err := callAll[struct{}](g[:1], "StandBy", time.Duration(0)); err != nil {
		return nil, err
	}
	if _, err := g.awaitHolders(names, start); err != nil {
		return nil, fmt.Errorf("before the first takeover: %w", err)
	}
	var spread time.Duration
	if !isSubject(p) {
		spread = s.TakeoverPoll // or all standbys would poll at the same moment
	}
	for _, ordinal := range []string{"first", "second"} {
		if _, err := callAll[struct{}](g, "StandBy", spread); err != nil {
			return readings, err
		}
		took, total, err := g.takeOver(ctx, server, names, s.StandbySettle)
		if err != nil {
			return readings, fmt.Errorf("%s takeover: %w", ordinal, err)
		}
		duration, commands := t.figures(ordinal, names)
		readings = append(readings, reading{duration, took.Seconds()}, reading{commands, total / float64(names)})
	}
	return readings, nil
}

// takeOver lets the standbys settle, and makes all holders release. It counts commands for
// a while after the takeover, because the standbys that lost may still be reacting to it.
func (g standbyGroup) takeOver(ctx context.Context, server *stats, names int, settle time.Duration) (took time.Duration, commands float64, _ error) {
	before, err := g.sampleAfter(ctx, settle, server)
	if err != nil {
		return 0, 0, err
	}
	if _, err := callAll[struct{}](g, "StepDown", before.at); err != nil {
		return 0, 0, err
	}
	if took, err = g.awaitHolders(names, before.at); err != nil {
		return 0, 0, err
	}
	after, err := g.sampleAfter(ctx, settle/4, server)
	return took, after.redis.allCalls() - before.redis.allCalls(), err
}

// awaitHolders waits until every name has a holder that acquired it after start, and
// returns the time from start to the last acquisition.
func (g standbyGroup) awaitHolders(names int, start time.Time) (time.Duration, error) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		each, err := callAll[NewHolds](g, "HeldSince", start)
		if err != nil {
			return 0, err
		}
		var all NewHolds
		for _, h := range each {
			all = NewHolds{all.Count + h.Count, max(all.Last, h.Last)}
		}
		if all.Count == names {
			return all.Last, nil
		}
		if time.Since(start) > takeoverTimeout {
			return 0, fmt.Errorf("%d names had %d new holders after %v", names, all.Count, takeoverTimeout)
		}
	}
}
