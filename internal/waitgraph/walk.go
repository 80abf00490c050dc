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
		calls: map[string]map[uint64]*node{}, complete: map[string]bool{}, sought: map[string]bool{},
		followed: map[Need]bool{}, reached: map[*node]bool{}, needsOf: (*node).needs,
	}
	var needs []Need
	for _, key := range keys {
		needs = append(needs, Need{Key: Key(key)})
	}
	level := w.readReports(ctx, clients)
	if slices.ContainsFunc(level, func(n *node) bool { return n.Detects && n.onlyReads() }) {
		w.needsOf = (*node).needsBehindWriter // for Overtakers
	}
	level = append(level, w.follow(ctx, needs)...)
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
	calls    map[string]map[uint64]*node // that were read, by client and ID
	complete map[string]bool             // the clients that have no further calls
	sought   map[string]bool             // the owners whose carriers were read
	needsOf  func(*node) []Need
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
		for _, need := range w.needsOf(n) {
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
	var owners []string
	for _, need := range needs {
		owners = append(owners, need.Blockers(w.fields[string(need.Key)])...)
	}
	w.readCarriers(ctx, owners)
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

// readReports reads and returns all calls of clients.
func (w *walk) readReports(ctx context.Context, clients []string) (calls []*node) {
	if clients = unread(clients, w.complete); len(clients) == 0 {
		return nil
	}
	reports, err := w.source.Reports(ctx, clients)
	w.err = cmp.Or(w.err, err)
	for _, client := range clients {
		calls = append(calls, w.addReport(client, reports[client])...)
	}
	return calls
}

// readCarriers reads the calls that carry owners, except where it has done so before.
func (w *walk) readCarriers(ctx context.Context, owners []string) {
	owners = slices.DeleteFunc(unread(owners, w.sought), func(owner string) bool { return w.complete[ClientOf(owner)] })
	if len(owners) == 0 {
		return
	}
	reports, err := w.source.Carriers(ctx, owners)
	w.err = cmp.Or(w.err, err)
	clients := map[string]bool{}
	for _, owner := range owners {
		w.sought[owner], clients[ClientOf(owner)] = true, true
	}
	for client := range clients {
		w.addReport(client, reports[client])
	}
}

// addReport returns the calls of report that the walk has not read before. Parts of one
// client's calls may come from different reports. Each call keeps the report that listed
// it, because confirmation relies on that report's sequence number.
func (w *walk) addReport(client string, report Report) (added []*node) {
	stale := report.Age > maxReportAge
	if w.complete[client] = stale || !report.Partial; stale {
		return nil
	}
	if w.calls[client] == nil {
		w.calls[client] = map[uint64]*node{}
	}
	for _, call := range report.Calls {
		if w.calls[client][call.ID] != nil {
			continue
		}
		n := &node{call, client, &report, newCallID(client, call)}
		w.calls[client][call.ID], added = n, append(added, n)
		for _, owner := range call.Holds {
			if ClientOf(owner) == client {
				w.carriers[owner] = append(w.carriers[owner], n)
			}
		}
	}
	return added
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
