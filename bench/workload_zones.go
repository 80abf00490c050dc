package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	zones          = 3 // each has one server
	clientsPerZone = 4

	crossZoneRoundTrip = 4 * time.Millisecond
	slowServerDelay    = 30 * time.Millisecond
)

// In a zoneLoad, the clients of each zone use quorum locks on the servers of all zones.
type zoneLoad struct {
	name      string
	slow      bool // the server with the lowest address is slow for all clients
	contended bool // all clients use one name
}

var zoneLoads = []zoneLoad{
	{name: "zones/healthy/uncontended"},
	{name: "zones/healthy/contended", contended: true},
	{name: "zones/slow/uncontended", slow: true},
	{name: "zones/slow/contended", slow: true, contended: true},
}

func zoneWorkloads() (all []workload) {
	fits := func(p peer) bool { return p.openQuorum != nil }
	for _, l := range zoneLoads {
		all = append(all, workload{name: l.name, rounds: everyRound, fits: fits, run: l.run})
	}
	return all
}

// roundTrip returns the delay between the clients of a zone and a server.
func (l zoneLoad) roundTrip(zone, server int) (d time.Duration) {
	if zone != server {
		d += crossZoneRoundTrip
	}
	if l.slow && server == 0 {
		d += slowServerDelay
	}
	return d
}

// routes starts the relays in a child, and returns each zone's addresses for newRedis.
func (l zoneLoad) routes(relays *child, servers []string) (routes [zones][]string, _ error) {
	for zone := range routes {
		for server, addr := range servers {
			route := addr
			if d := l.roundTrip(zone, server); d > 0 {
				if err := relays.call("Relay", RelayArgs{Addr: addr, RoundTrip: d}, &route); err != nil {
					return routes, err
				}
			}
			routes[zone] = append(routes[zone], addr+via+route)
		}
	}
	return routes, nil
}

func (l zoneLoad) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	addrs, err := b.quorum(ctx)
	if err != nil {
		return nil, err
	}
	servers := slices.Sorted(slices.Values(addrs[:zones]))
	relays, err := spawn(ctx)
	if err != nil {
		return nil, err
	}
	defer relays.stop()
	routes, err := l.routes(relays, servers)
	if err != nil {
		return nil, err
	}
	args := FleetArgs{Addr: strings.Join(servers, ","), Type: plainLock.name, Clients: zones * clientsPerZone, CallersEach: 1, Names: 1, Work: slowSection}
	client := -1
	f, err := connectFleet(ctx, args, func(string) (locker, error) {
		client++
		return p.openQuorum(routes[client%zones], lease)
	})
	if err != nil {
		return nil, err
	}
	if l.contended {
		return l.contend(f, 6*b.settings.Window)
	}
	return l.pairs(ctx, f, 2*b.settings.Window)
}

// pairs lets each client lock its own names, and stops the fleet.
func (l zoneLoad) pairs(ctx context.Context, f *localFleet, window time.Duration) ([]reading, error) {
	var callers []operation
	for i, client := range f.clients {
		callers = append(callers, pairOperation(client, i))
	}
	result := driveFor(ctx, callers, window/4, window)
	_, err := f.stop()
	return l.readings(result.counted, result.window), errors.Join(result.problem(), err)
}

// contend lets the clients compete for one name, and stops the fleet.
func (l zoneLoad) contend(f *localFleet, window time.Duration) ([]reading, error) {
	measured, _, _, err := observe(f, f.args.Addr, window/4, window)
	turns, failures := f.stop()
	if err := errors.Join(err, checkExclusion(turns, plainLock, measured.to)); err != nil {
		return nil, errors.Join(err, failures)
	}
	byClient := make([]int64, len(f.clients))
	for _, t := range acquiredIn(turns, measured) {
		byClient[t.Caller]++
	}
	return l.readings(byClient, time.Duration(measured.to-measured.from)), failures
}

// readings evaluates the number of turns of each client. Client i is in zone i%zones.
func (l zoneLoad) readings(byClient []int64, window time.Duration) []reading {
	byZone, total := make([]float64, zones), 0.0
	for client, turns := range byClient {
		byZone[client%zones] += float64(turns)
		total += float64(turns)
	}
	return []reading{
		{l.figure("throughput", "turns/s"), total / window.Seconds()},
		{l.figure("unluckiest zone", "even shares"), slices.Min(byZone) * zones / max(1, total)},
	}
}

func (l zoneLoad) figure(name, unit string) figure {
	servers, load := "no", "uncontended"
	if l.slow {
		servers = "one"
	}
	if l.contended {
		load = "contended"
	}
	return figure{fmt.Sprintf("quorum lock in three zones, %s slow server, %s: %s", servers, load, name), unit, higher}
}
