package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// contendingClients are the numbers of clients that compete for one name.
var contendingClients = [...]int{16, 64, 256}

// waitingRequests count as requests for every library, in addition to peer.requests.
var waitingRequests = []string{"eval", "subscribe", "unsubscribe", "ssubscribe", "sunsubscribe"}

// A contention is a workload in which several clients compete for locks.
type contention struct {
	name, title string
	typ         lockType
	clients     int
	callersEach int
	names       int
	processes   bool // each client runs in its own process
	far         bool // the clients reach Redis through the relay
	slow        bool // a critical section lasts slowSection

	composite string // see FleetArgs
}

// oneName is the basic workload: clients with one caller each compete for one name.
func oneName(typ lockType, clients int) contention {
	return contention{
		name:  fmt.Sprintf("contend/%s/%d", typ.name, clients),
		title: fmt.Sprintf("contended %s, %d clients", typ.title, clients),
		typ:   typ, clients: clients, callersEach: 1, names: 1,
	}
}

// slowLock is oneName for the plain lock, with a longer critical section.
func slowLock(clients int) contention {
	c := oneName(plainLock, clients)
	c.name, c.slow = fmt.Sprint("contend/slow/", clients), true
	c.title += fmt.Sprintf(", %d ms of work", slowSection.Milliseconds())
	return c
}

func contentions() (all []workload) {
	for _, typ := range lockTypes {
		for _, clients := range contendingClients {
			all = append(all, oneName(typ, clients).workload())
		}
	}
	for _, clients := range contendingClients {
		all = append(all, slowLock(clients).workload())
	}
	for _, c := range []contention{
		{name: "contend/shared/4x8", title: "contended lock, 4 clients of 8 callers", clients: 4, callersEach: 8, names: 1},
		{name: "contend/processes/16", title: "contended lock, 16 processes", clients: 16, callersEach: 1, names: 1, processes: true},
		{name: "contend/far/16", title: "contended lock, 16 clients" + sameZone.suffix, clients: 16, callersEach: 1, names: 1, far: true},
		{name: "contend/far/64", title: "contended lock, 64 clients" + sameZone.suffix, clients: 64, callersEach: 1, names: 1, far: true},
		{name: "contend/zipf/8x8", title: "1,000 skewed names, 8 clients of 8 callers", clients: 8, callersEach: 8, names: 1000},
	} {
		c.typ = plainLock
		all = append(all, c.workload())
	}
	return all
}

func (c contention) throughput() figure {
	return figure{Name: c.title + ": throughput", Unit: "sections/s", Better: higher}
}

func (c contention) tailWait() figure {
	return figure{Name: c.title + ": p99 wait", Unit: "ms", Better: lower}
}

func (c contention) leastShare() figure {
	return figure{Name: c.title + ": unluckiest caller", Unit: "even shares", Better: higher}
}

func (c contention) requests() figure {
	return figure{Name: c.title + ": requests per acquisition", Unit: "requests", Better: lower}
}

func (c contention) redisCPU() figure {
	return figure{Name: c.title + ": Redis CPU per acquisition", Unit: "us", Better: lower}
}

func (c contention) section() figure {
	return figure{Name: c.title + ": mean critical section", Unit: "us"}
}

func (c contention) gap() figure {
	return figure{Name: c.title + ": median gap between holders", Unit: "us", Better: lower}
}

func (c contention) workload() workload {
	return workload{name: c.name, rounds: everyRound, fits: c.fits, run: c.run}
}

func (c contention) fits(p peer) bool {
	switch {
	case c.typ.capacity == contendedPermits:
		return isSubject(p) || p.name == redislockPeer.name
	case c.typ.name != plainLock.name:
		return isSubject(p)
	case c.processes:
		return anyGoLibrary(p) // one JVM per client would need gigabytes and a long warm-up
	default:
		return anyLibrary(p)
	}
}

// window is the measured time. Many clients or slow turns need longer for every caller to
// have a turn.
func (c contention) window(s settings) time.Duration {
	window := s.Window
	if c.clients >= 64 {
		window *= 2
	}
	if c.slow {
		window *= 2
	}
	return window
}

func (c contention) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	args := FleetArgs{Peer: p.name, Addr: b.redis.Addr(), Type: c.typ.name, Clients: c.clients, CallersEach: c.callersEach, Names: c.names, Work: criticalSection}
	if c.slow {
		args.Work = slowSection
	}
	if c.composite != "" {
		addrs, err := b.quorum(ctx)
		if err != nil {
			return nil, err
		}
		args.Addr, args.Composite = strings.Join(addrs[:compositeServers], ","), c.composite
	}
	servers := args.Addr
	if c.far {
		relay, addr, err := startRelay(ctx, args.Addr, zoneRoundTrip)
		if err != nil {
			return nil, err
		}
		defer relay.stop()
		args.Addr = addr
	}
	open := openLocalFleet
	switch {
	case isRedisson(p):
		open = b.openJVMFleet
	case c.processes:
		open = openProcessFleet
	}
	callers, err := open(ctx, args)
	if err != nil {
		return nil, err
	}
	window := c.window(b.settings)
	measured, before, after, err := observe(callers, servers, window/4, window)
	turns, failures := callers.stop()
	if err != nil {
		return nil, errors.Join(err, failures)
	}
	if err := checkExclusion(turns, c.typ, measured.to); err != nil {
		return nil, errors.Join(err, failures)
	}
	o := summarize(turns, c.clients*c.callersEach, measured)
	readings := []reading{{c.throughput(), o.perSecond}, {c.tailWait(), o.tailWait}, {c.leastShare(), o.leastShare}}
	if n := float64(o.acquisitions); n > 0 {
		requests := slices.Concat(p.requests, waitingRequests)
		readings = append(readings,
			reading{c.requests(), (after.calls(requests...) - before.calls(requests...)) / n},
			reading{c.redisCPU(), 1e6 * (after.cpu - before.cpu) / n},
			reading{c.section(), meanSection(turns, measured)})
	}
	if c.typ.capacity == 1 && c.names == 1 && o.acquisitions > 1 {
		readings = append(readings, reading{c.gap(), medianGap(turns, measured)})
	}
	return readings, failures
}

// observe starts the callers, lets them warm up and measures one window. It returns that
// span, and Redis's counters at its start and its end. If addr lists several servers,
// separated by commas, the counters are their sums.
func observe(callers fleet, addr string, warmUp, window time.Duration) (measured span, before, after redisCounters, err error) {
	var servers []*stats
	for addr := range strings.SplitSeq(addr, ",") {
		server, err := openStats(addr)
		if err != nil {
			return measured, before, after, err
		}
		defer server.close()
		servers = append(servers, server)
	}
	if err := callers.start(); err != nil {
		return measured, before, after, err
	}
	time.Sleep(warmUp)
	before, first := readTotals(servers)
	measured.from = time.Now().UnixNano()
	time.Sleep(window)
	after, second := readTotals(servers)
	measured.to = time.Now().UnixNano()
	return measured, before, after, errors.Join(first, second)
}
