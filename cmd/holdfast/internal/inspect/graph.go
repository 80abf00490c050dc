package inspect

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// silentAfter is the age at which a report shows that its client has stopped: one with
// waiting calls rewrites it every second. It is the age from which waitgraph ignores one.
const silentAfter = 5 * time.Second

// A scope is which calls a walk follows. Each includes the previous one.
type scope int

const (
	currentCalls scope = iota
	withSilent         // those of clients that have stopped reporting
	withInferred       // see inferCalls; a client without calls reports only every few seconds
)

// A graph is the result of one walk. It is also that walk's waitgraph.Source, and records
// what the walk reads. It is no cache: confirmation relies on every read being new.
type graph struct {
	*waitgraph.Graph
	reader *Reader
	scope  scope

	fields  map[string][]string         // by lock key
	reports map[string]waitgraph.Report // by client ID
}

// walk reads what can be reached from these clients and the holders of the named locks.
// With an error, it returns what it could read.
func (r *Reader) walk(ctx context.Context, clients, names []string, scope scope) (g *graph, err error) {
	g = &graph{reader: r, scope: scope, fields: map[string][]string{}, reports: map[string]waitgraph.Report{}}
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = r.prefix + name
	}
	g.Graph, err = waitgraph.Walk(ctx, g, clients, keys)
	return g, err
}

// Fields implements waitgraph.Source. If a go-redis hook adds the prefix, clients publish
// their keys without it, so a key that lacks the prefix and is not a held lock is also read
// with it.
func (g *graph) Fields(ctx context.Context, keys []string) (map[string][]string, error) {
	prefix, all := g.reader.prefix, slices.Clone(keys)
	bare := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return strings.HasPrefix(key, prefix) })
	for _, key := range bare {
		all = append(all, prefix+key)
	}
	fields, err := presence.Reader{Redis: g.reader.rdb}.Fields(ctx, all)
	for _, key := range bare {
		if len(fields[key]) == 0 {
			fields[key] = fields[prefix+key]
		}
	}
	maps.Copy(g.fields, fields)
	return fields, err
}

// Reports implements waitgraph.Source.
func (g *graph) Reports(ctx context.Context, clients []string) (map[string]waitgraph.Report, error) {
	lists := []string{"calls"}
	if g.scope == withInferred {
		lists = allLists
	}
	full, err := g.reader.readReports(ctx, g.reader.rdb, clients, lists)
	reports := make(map[string]waitgraph.Report, len(full))
	for id, report := range full {
		if g.scope == withInferred {
			report.Calls = append(report.Calls, inferCalls(report)...)
		}
		if _, known := g.reports[id]; !known { // confirmation reads some again
			g.reports[id] = report.Report
		}
		if g.scope >= withSilent {
			report.Age = 0
		}
		reports[id] = report.Report
	}
	return reports, err
}

// Carriers implements waitgraph.Source. It returns complete reports, so that a walk reads
// each only once.
func (g *graph) Carriers(ctx context.Context, owners []string) (map[string]waitgraph.Report, error) {
	clients := map[string]bool{}
	for _, owner := range owners {
		clients[waitgraph.ClientOf(owner)] = true
	}
	return g.Reports(ctx, slices.Collect(maps.Keys(clients)))
}

// isSilent reports whether a client had waiting calls when it stopped reporting.
func (g *graph) isSilent(client string) bool {
	return len(g.reports[client].Calls) > 0 && g.reports[client].Age > silentAfter
}

// A callID identifies a call among those of all clients.
type callID struct {
	client string
	id     uint64
}

// callsAhead returns the calls that keep a lock held, directly or through other locks.
func (g *graph) callsAhead(key string) map[callID]bool {
	ahead, followed := map[callID]bool{}, map[waitgraph.Need]bool{}
	for needs := []waitgraph.Need{{Key: waitgraph.Key(key)}}; len(needs) > 0; needs = needs[1:] {
		if followed[needs[0]] {
			continue
		}
		followed[needs[0]] = true
		for _, owner := range needs[0].Blockers(g.fields[string(needs[0].Key)]) {
			client := waitgraph.ClientOf(owner)
			if g.isSilent(client) && g.scope < withSilent {
				continue
			}
			for _, call := range g.reports[client].Calls {
				if id := (callID{client, call.ID}); !ahead[id] && slices.Contains(call.Holds, owner) {
					ahead[id], needs = true, append(needs, call.Needs...)
				}
			}
		}
	}
	return ahead
}
