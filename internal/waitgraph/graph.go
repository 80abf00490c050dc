package waitgraph

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// MaxDepth is the number of calls in the longest cycle that can be found.
const MaxDepth = 32

// A Graph is the part of the wait-for graph that one walk has read.
type Graph struct {
	source   Source
	nodes    []*node
	fields   map[string][]string // of the locks that were read, by key
	clients  map[string]bool     // whose reports were read
	carriers map[string][]*node  // by owner: the calls whose contexts carry it
}

// A node is a call and the report that lists it.
type node struct {
	Call
	client string
	report *Report
}

// Walk reads the graph that can be reached from the calls of the given clients and from
// the holders of the given locks. It continues after an error, and returns what it could
// read together with the first error.
func Walk(ctx context.Context, source Source, clients, keys []string) (g *Graph, err error) {
	g = &Graph{
		source: source, fields: map[string][]string{}, clients: map[string]bool{}, carriers: map[string][]*node{},
	}
	holders, err := g.readLocks(ctx, keys)
	clients = append(holders, clients...)
	for depth := 0; depth < MaxDepth && len(clients) > 0; depth++ {
		var reportErr, lockErr error
		keys, reportErr = g.readReports(ctx, clients)
		clients, lockErr = g.readLocks(ctx, keys)
		err = cmp.Or(err, reportErr, lockErr)
	}
	slices.SortFunc(g.nodes, compareNodes)
	for _, n := range g.nodes {
		for _, owner := range n.Holds {
			if ClientOf(owner) == n.client {
				g.carriers[owner] = append(g.carriers[owner], n)
			}
		}
	}
	return g, err
}

// readLocks reads the locks that are new to g, and returns the clients that hold them.
func (g *Graph) readLocks(ctx context.Context, keys []string) (clients []string, err error) {
	if keys = unread(keys, g.fields); len(keys) == 0 {
		return nil, nil
	}
	fields, err := g.source.Fields(ctx, keys)
	for _, key := range keys {
		g.fields[key] = slices.Sorted(slices.Values(fields[key]))
		for _, owner := range (Need{}).Blockers(fields[key]) {
			clients = append(clients, ClientOf(owner))
		}
	}
	return clients, err
}

// readReports reads the reports that are new to g, and returns the keys that their calls
// need.
func (g *Graph) readReports(ctx context.Context, clients []string) (keys []string, err error) {
	if clients = unread(clients, g.clients); len(clients) == 0 {
		return nil, nil
	}
	reports, err := g.source.Reports(ctx, clients)
	for _, client := range clients {
		g.clients[client] = true
		report := reports[client]
		if report.Age > maxReportAge {
			continue
		}
		for _, call := range report.Calls {
			g.nodes = append(g.nodes, &node{call, client, &report})
			for _, need := range call.Needs {
				keys = append(keys, string(need.Key))
			}
		}
	}
	return keys, err
}

// unread returns the distinct names that are not in read.
func unread[V any](names []string, read map[string]V) []string {
	distinct := map[string]bool{}
	for _, name := range names {
		if _, found := read[name]; !found {
			distinct[name] = true
		}
	}
	return slices.Sorted(maps.Keys(distinct))
}

// compareNodes is the order in which Victims visits calls, so the last call of a cycle is
// its victim. It uses only published values that never change, so that all clients agree
// whatever their clocks. Writers and multi locks come late, because one such victim may
// break many cycles. Otherwise the newest call is the victim.
func compareNodes(a, b *node) int {
	return cmp.Or(
		cmp.Compare(a.rank(), b.rank()), a.Since.Compare(b.Since), cmp.Compare(a.client, b.client), cmp.Compare(a.ID, b.ID),
	)
}

func (n *node) rank() int {
	switch {
	case !n.Detects:
		return 0
	case len(n.Needs) == 1 && n.Needs[0].Mode != Write:
		return 1
	}
	return 2
}

// Cycles returns a shortest cycle through each deadlocked call, without duplicates.
func (g *Graph) Cycles() (cycles []Cycle) {
	listed := map[*node]bool{}
	for _, n := range slices.Backward(g.nodes) {
		if listed[n] {
			continue
		}
		if cycle := g.cycleThrough(n, func(*node) bool { return true }); cycle != nil {
			cycles = append(cycles, cycle)
			for _, step := range cycle {
				listed[step.node] = true
			}
		}
	}
	return cycles
}

// Victims returns a cycle for each call of client that should be aborted. That call is the
// cycle's first step.
func (g *Graph) Victims(client string) (cycles []Cycle) {
	spared := map[*node]bool{}
	for _, n := range g.nodes {
		var cycle Cycle
		if n.Detects {
			cycle = g.cycleThrough(n, func(other *node) bool { return spared[other] })
		}
		if cycle == nil {
			spared[n] = true
		} else if n.client == client {
			cycles = append(cycles, cycle)
		}
	}
	return cycles
}

// cycleThrough returns a shortest cycle that starts at start and otherwise consists of
// allowed calls, or nil. It is a breadth-first search that expands each lock once, so many
// waiters behind many readers do not multiply.
func (g *Graph) cycleThrough(start *node, allowed func(*node) bool) Cycle {
	type edge struct {
		from  *node
		need  Need
		owner string
	}
	reachedBy, expanded := map[*node]edge{}, map[Need]bool{}
	level := []*node{start}
	for depth := 0; depth < MaxDepth && len(level) > 0; depth++ {
		var next []*node
		for _, n := range level {
			for _, need := range n.Needs {
				if expanded[need] {
					continue
				}
				expanded[need] = true
				for _, owner := range need.Blockers(g.fields[string(need.Key)]) {
					for _, carrier := range g.carriers[owner] {
						if _, reached := reachedBy[carrier]; !reached && (carrier == start || allowed(carrier)) {
							reachedBy[carrier] = edge{n, need, owner}
							next = append(next, carrier)
						}
					}
				}
			}
		}
		if _, closed := reachedBy[start]; closed {
			var cycle Cycle
			for n := start; len(cycle) == 0 || n != start; n = reachedBy[n].from {
				out := reachedBy[n]
				in := reachedBy[out.from]
				cycle = append(cycle, out.from.step(in.need.Key, in.owner, out.need))
			}
			slices.Reverse(cycle)
			return cycle
		}
		level = next
	}
	return nil
}
