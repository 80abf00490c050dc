package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const (
	standbyProcesses = 5
	electionTimeout  = 30 * time.Second

	// saturated is the CPU use, in percent, above which a figure shows the limit of the
	// machine and not the demand of the library.
	saturated = 85
)

// standby measures the cost of idle candidates for the leadership of that many names.
func standby(names int) workload {
	return workload{
		name:   fmt.Sprint("standby/", names),
		rounds: func(s settings) int { return s.HeldRounds },
		fits:   func(p peer) bool { return anyGoLibrary(p) || isBaseline(p) || p.name == fairPeer.name },
		run: func(ctx context.Context, b *bench, p peer) ([]reading, error) {
			return runStandby(ctx, b, p, names/b.settings.Shrink)
		},
	}
}

func standbyFigure(names int, what, unit string) figure {
	return figure{Name: fmt.Sprintf("standby, %s: %s", count(names, "name"), what), Unit: unit, Better: lower}
}

func runStandby(ctx context.Context, b *bench, p peer, names int) ([]reading, error) {
	s := b.settings
	// The timeout kills the children, which fails any call to them that is stuck.
	ctx, cancel := context.WithTimeout(ctx, electionTimeout+s.StandbySettle+2*s.StandbyWindow+time.Minute)
	defer cancel()
	redis, err := redistest.Launch("--appendonly", "yes", "--auto-aof-rewrite-percentage", "0")
	if err != nil {
		return nil, err
	}
	defer redis.Close()
	server, err := openStats(redis.Addr())
	defer server.close()
	if err != nil {
		return nil, err
	}
	var candidates standbyGroup
	for range standbyProcesses {
		c, err := b.startWorker(ctx, p, redis.Addr())
		if err != nil {
			return nil, err
		}
		defer c.stop()
		candidates = append(candidates, c)
	}
	if err := candidates.elect(names); err != nil {
		return nil, err
	}

	before, err := candidates.sampleAfter(ctx, s.StandbySettle, server)
	if err != nil {
		return nil, err
	}
	after, err := candidates.sampleAfter(ctx, s.StandbyWindow, server)
	if err != nil {
		return nil, err
	}
	seconds := after.at.Sub(before.at).Seconds()
	redisCPU := 100 * (after.redis.cpu - before.redis.cpu) / seconds
	clientCPU := 100 * (after.clients.CPU - before.clients.CPU).Seconds() / seconds
	readings := []reading{
		{standbyFigure(names, "Redis CPU", "% of a core"), redisCPU},
		{standbyFigure(names, "commands", "/s"), (after.redis.allCalls() - before.redis.allCalls()) / seconds},
		{standbyFigure(names, "AOF growth", "bytes/s"), (after.redis.aofSize - before.redis.aofSize) / seconds},
		{standbyFigure(names, "client CPU", "% of a core"), clientCPU},
	}
	var problems []error
	if redisCPU > saturated || redisCPU+clientCPU > saturated*float64(runtime.GOMAXPROCS(0)) {
		problems = append(problems, fmt.Errorf("saturated: Redis used %.0f%% of a core and the clients %.0f%%", redisCPU, clientCPU))
	}
	if from, to := before.clients.Leading, after.clients.Leading; from != names || to != names || after.clients.Lost > 0 {
		problems = append(problems, fmt.Errorf("not settled: %d names had %d leaders before the window and %d after it, and %d leaderships were lost",
			names, from, to, after.clients.Lost))
	}

	// The probes run after the window, because their writes would be a large part of the
	// load of an efficient library.
	probed, err := candidates.probe(names, s.StandbyWindow/2)
	return append(readings, probed...), errors.Join(append(problems, err)...)
}

// A standbyGroup is the processes that compete for leadership.
type standbyGroup []*child

// callAll calls a method of every process concurrently, and returns the replies.
func callAll[Reply any](g standbyGroup, method string, args any) ([]Reply, error) {
	replies, errs := make([]Reply, len(g)), make([]error, len(g))
	var calls sync.WaitGroup
	for i, c := range g {
		calls.Go(func() { errs[i] = c.call(method, args, &replies[i]) })
	}
	calls.Wait()
	return replies, firstOf(errs)
}

// elect starts the candidates and waits until every name has a leader. Reaching
// electionTimeout is not an error, because the load is still worth measuring.
func (g standbyGroup) elect(names int) error {
	if _, err := callAll[struct{}](g, "Compete", names); err != nil {
		return err
	}
	for start := time.Now(); time.Since(start) < electionTimeout; time.Sleep(50 * time.Millisecond) {
		if total, err := g.status(); err != nil || total.Leading >= names {
			return err
		}
	}
	return nil
}

// status returns the sum over all processes.
func (g standbyGroup) status() (total worker.Status, _ error) {
	each, err := callAll[worker.Status](g, "Status", struct{}{})
	for _, s := range each {
		if s.Err != "" {
			return total, errors.New(s.Err)
		}
		total.Leading += s.Leading
		total.Lost += s.Lost
		total.CPU += s.CPU
	}
	return total, err
}

type standbySample struct {
	at      time.Time
	redis   redisCounters
	clients worker.Status
}

// sampleAfter waits for d, and then reads the counters of the clients and of Redis.
func (g standbyGroup) sampleAfter(ctx context.Context, d time.Duration, server *stats) (s standbySample, err error) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return s, ctx.Err()
	}
	if s.clients, err = g.status(); err != nil {
		return s, err
	}
	s.redis, err = server.read()
	s.at = time.Now()
	return s, err
}

// probe measures for the duration d how the processes acquire free locks.
func (g standbyGroup) probe(names int, d time.Duration) ([]reading, error) {
	each, err := callAll[[]worker.Probe](g, "Probe", d)
	if err != nil {
		return nil, err
	}
	var took []time.Duration
	failed := 0.0
	for _, probe := range slices.Concat(each...) {
		took = append(took, probe.Took)
		if !probe.Acquired {
			failed++
		}
	}
	slices.Sort(took)
	return []reading{
		{standbyFigure(names, "free lock, p50", "ms"), quantile(took, 0.5)},
		{standbyFigure(names, "free lock, p99", "ms"), quantile(took, 0.99)},
		{standbyFigure(names, "free lock, failures", "%"), 100 * failed / float64(len(took))},
	}, nil
}
