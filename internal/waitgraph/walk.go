package waitgraph

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// Walk reads the graph that can be reached from the calls of the given clients and from
// the holders of the given locks. It continues after an error, and returns what it could
// read together with the first error.
func Walk(ctx context.Context, source Source, clients, keys []string) (*Graph, error) {
	w := &walk{
		Graph: &Graph{source: source, fields: map[string][]string{}, carriers: map[string][]*node{}},
		calls: map[string][]*node{}, followed: map[Need]bool{}, reached: map[*node]bool{},
	}
	var needs []Need
	for _, key := range keys {
		needs = append(needs, Need{Key: Key(key)})
	}
	level := w.follow(ctx, needs)
	w.readReports(ctx, clients)
	for _, client := range clients {
		level = append(level, w.calls[client]...)
	}
	for range MaxDepth - 1 {
		level = w.follow(ctx, w.add(level))
	}
	w.readLocks(ctx, w.add(level)) // the last calls may close a cycle
	slices.SortFunc(w.nodes, compareNodes)
	return w.Graph, w.err
}

// A walk is the state of Walk. A report may list many calls, but the walk follows only
// those that block a call that it has reached.
type walk struct {
	*Graph
	calls    map[string][]*node // of the clients whose reports were read
	followed map[Need]bool
	reached  map[*node]bool
	err      error
}

// add adds the calls that are new to the graph, and returns those of their needs that have
// not been followed.
func (w *walk) add(calls []*node) (needs []Need) {
	for _, n := range calls {
		if w.reached[n] {
			continue
		}
		w.reached[n], w.nodes = true, append(w.nodes, n)
		for _, need := range n.Needs {
			if !w.followed[need] {
				w.followed[need], needs = true, append(needs, need)
			}
		}
	}
	return needs
}

// follow returns the calls that carry an owner which conflicts with one of needs.
func (w *walk) follow(ctx context.Context, needs []Need) (calls []*node) {
	w.readLocks(ctx, needs)
	var owners, clients []string
	for _, need := range needs {
		for _, owner := range need.Blockers(w.fields[string(need.Key)]) {
			owners, clients = append(owners, owner), append(clients, ClientOf(owner))
		}
	}
	w.readReports(ctx, clients)
	for _, owner := range owners {
		calls = append(calls, w.carriers[owner]...)
	}
	return calls
}

// readLocks reads the locks of needs, except those that it has read before.
func (w *walk) readLocks(ctx context.Context, needs []Need) {
	var keys []string
	for _, need := range needs {
		keys = append(keys, string(need.Key))
	}
	if keys = unread(keys, w.fields); len(keys) == 0 {
		return
	}
	fields, err := w.source.Fields(ctx, keys)
	w.err = cmp.Or(w.err, err)
	for _, key := range keys {
		w.fields[key] = slices.Sorted(slices.Values(fields[key]))
	}
}

// readReports reads the reports of clients, except those that it has read before.
func (w *walk) readReports(ctx context.Context, clients []string) {
	if clients = unread(clients, w.calls); len(clients) == 0 {
		return
	}
	reports, err := w.source.Reports(ctx, clients)
	w.err = cmp.Or(w.err, err)
	for _, client := range clients {
		report := reports[client]
		if w.calls[client] = nil; report.Age > maxReportAge {
			continue
		}
		for _, call := range report.Calls {
			n := &node{call, client, &report, newCallID(client, call)}
			w.calls[client] = append(w.calls[client], n)
			for _, owner := range call.Holds {
				if ClientOf(owner) == client {
					w.carriers[owner] = append(w.carriers[owner], n)
				}
			}
		}
	}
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
