package waitgraph

import (
	"cmp"
	"slices"
)

// MaxDepth is the number of calls in the longest cycle that can be found.
const MaxDepth = 32

// A Graph is the part of the wait-for graph that one walk has reached.
type Graph struct {
	source   Source
	nodes    []*node             // sorted by compareNodes
	fields   map[string][]string // of the locks that were read, by key
	carriers map[string][]*node  // by owner: the calls whose contexts carry it
}

// A node is a call and the report that lists it.
type node struct {
	Call
	client string
	report *Report
	callID callID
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
	listed, all := map[*node]bool{}, g.allNodes()
	for _, n := range slices.Backward(g.nodes) {
		if listed[n] {
			continue
		}
		if cycle := g.cycleThrough(n, all, (*node).needs); cycle != nil {
			cycles = append(cycles, cycle)
			for _, step := range cycle {
				listed[step.node] = true
			}
		}
	}
	return cycles
}

func (g *Graph) allNodes() map[*node]bool {
	all := map[*node]bool{}
	for _, n := range g.nodes {
		all[n] = true
	}
	return all
}

// Victims returns a cycle for each call of client that should be aborted. That call is the
// cycle's first step.
func (g *Graph) Victims(client string) (cycles []Cycle) {
	spared := map[*node]bool{}
	for _, n := range g.nodes {
		var cycle Cycle
		if n.Detects {
			cycle = g.cycleThrough(n, spared, (*node).needs)
		}
		if cycle == nil {
			spared[n] = true
		} else if n.client == client {
			cycles = append(cycles, cycle)
		}
	}
	return cycles
}

// Overtakers returns the IDs of the calls of client that wait to read behind a writer, and
// that this writer is waiting for. See "Readers behind a writer" in the package comment.
func (g *Graph) Overtakers(client string) (ids []uint64) {
	all := g.allNodes()
	for _, n := range g.nodes {
		if n.client != client || !n.onlyReads() {
			continue
		}
		writerHolds := len(n.Needs[0].Blockers(g.fields[string(n.Needs[0].Key)])) > 0
		if !writerHolds && g.cycleThrough(n, all, (*node).needsBehindWriter) != nil {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func (n *node) onlyReads() bool { return len(n.Needs) == 1 && n.Needs[0].Mode == Read }

func (n *node) needs() []Need { return n.Needs }

// needsBehindWriter is like needs, but a reader needs what a writer ahead of it would.
func (n *node) needsBehindWriter() []Need {
	if n.onlyReads() {
		return []Need{{Key: n.Needs[0].Key, Mode: Write}}
	}
	return n.Needs
}

// cycleThrough returns a shortest cycle that starts at start and otherwise consists of
// allowed calls, or nil. It is a breadth-first search that expands each lock once, so many
// waiters behind many readers do not multiply.
func (g *Graph) cycleThrough(start *node, allowed map[*node]bool, needsOf func(*node) []Need) Cycle {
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
			for _, need := range needsOf(n) {
				if expanded[need] {
					continue
				}
				expanded[need] = true
				for _, owner := range need.Blockers(g.fields[string(need.Key)]) {
					for _, carrier := range g.carriers[owner] {
						if _, reached := reachedBy[carrier]; !reached && (carrier == start || allowed[carrier]) {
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
