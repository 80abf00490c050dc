package inspect

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A Deadlock is a cycle of calls. Each waits for the lock that the next one holds, and the
// last for that of the first.
type Deadlock struct {
	Calls []Call
	// Behind has those of the requested locks that are not in the cycle, but whose holders
	// wait for it or take part in it.
	Behind []string
}

// A Call is a call that waits for one lock while it holds another.
type Call struct {
	Client   Client
	Holds    string // a lock name
	Owner    string // as in Holder
	HoldSite string // the file and line that acquired that lock; may be empty

	WaitsFor string         // a lock name
	Mode     waitgraph.Mode // of a read/write lock
	WaitSite string         // the file and line of the call; may be empty
	Waited   time.Duration  // negative if unknown
}

// Includes reports whether the named lock is part of the cycle.
func (d Deadlock) Includes(name string) bool {
	return slices.ContainsFunc(d.Calls, func(c Call) bool { return c.Holds == name })
}

// Findings are the cycles that a search has found.
type Findings struct {
	Confirmed []Deadlock
	// Unconfirmed cycles appear in the published data, but may never have existed.
	Unconfirmed []Deadlock
	// Possible cycles include a call that does not wait with the context of the hold that
	// it seems to keep. They cannot be confirmed.
	Possible []Deadlock
	// NoClientInfo means that the search had nothing to go on, as with a wrong prefix.
	NoClientInfo bool
}

// A DeadlockWatcher confirms deadlocks over successive calls. It is not safe for
// concurrent use.
type DeadlockWatcher struct {
	reader    *Reader
	confirmer waitgraph.Confirmer
}

// WatchDeadlocks returns a DeadlockWatcher.
func (r *Reader) WatchDeadlocks() *DeadlockWatcher { return &DeadlockWatcher{reader: r} }

// Confirmed returns the deadlocks that keep the named locks held, without waiting. A
// deadlock is confirmed about two seconds after the first call that sees it. With an
// error, some may be missing. Without names, it reads nothing.
func (w *DeadlockWatcher) Confirmed(ctx context.Context, names ...string) ([]Deadlock, error) {
	found, _, err := w.look(ctx, nil, names)
	return found.Confirmed, w.reader.asPartial(ctx, cmp.Or(err, w.reader.addClientInfo(ctx, found.Confirmed)))
}

// look walks the graph once. It leaves the client info of its findings incomplete.
func (w *DeadlockWatcher) look(ctx context.Context, clients, names []string) (Findings, *graph, error) {
	g, walkErr := w.reader.walk(ctx, clients, names, currentCalls)
	confirmed, err := w.confirmer.Confirm(ctx, g.Graph, (*waitgraph.Graph).Cycles)
	proven := map[callID]bool{}
	for _, step := range slices.Concat(confirmed...) {
		proven[callID{step.Client, step.Call}] = true
	}
	unconfirmed := slices.DeleteFunc(g.Cycles(), func(cycle waitgraph.Cycle) bool {
		return !slices.ContainsFunc(cycle, func(s waitgraph.Step) bool { return !proven[callID{s.Client, s.Call}] })
	})
	return Findings{Confirmed: g.describe(confirmed, names), Unconfirmed: g.describe(unconfirmed, names)}, g, cmp.Or(walkErr, err)
}

const (
	confirmInterval = 500 * time.Millisecond
	confirmTimeout  = 10 * time.Second
)

// Deadlocks returns the cycles that keep the named locks held. Without names, it scans
// for client keys and returns all cycles. It waits until each is confirmed or gone, for up
// to confirmTimeout. With an error, some may be missing.
func (r *Reader) Deadlocks(ctx context.Context, names ...string) (Findings, error) {
	var scanned map[string]Client
	var scanErr error
	if len(names) == 0 {
		if scanned, scanErr = r.AllClients(ctx); IgnorePartial(scanErr) != nil {
			return Findings{}, scanErr
		}
	}
	clients := slices.DeleteFunc(slices.Collect(maps.Keys(scanned)), func(id string) bool { return len(scanned[id].blocked) == 0 })
	watcher, deadline := r.WatchDeadlocks(), time.Now().Add(confirmTimeout)
	var found Findings
	for {
		latest, g, err := watcher.look(ctx, clients, names)
		if ctx.Err() != nil {
			return found, ctx.Err()
		}
		if found = latest; len(found.Unconfirmed) == 0 || time.Now().After(deadline) {
			silent, silentErr := r.silentCycles(ctx, g, clients, names)
			found.Unconfirmed = append(found.Unconfirmed, silent...)
			found.NoClientInfo = len(scanned)+len(g.reports) == 0
			possible, possibleErr := r.possibleCycles(ctx, scanned, names)
			found.Possible = possible
			infoErr := r.addClientInfo(ctx, slices.Concat(found.Confirmed, found.Possible))
			return found, r.asPartial(ctx, cmp.Or(err, silentErr, possibleErr, infoErr, scanErr))
		}
		pause := time.NewTimer(confirmInterval)
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
			return found, ctx.Err()
		}
	}
}

// silentCycles returns the cycles that are missing from g because one of their clients
// has stopped reporting. If that process is paused, they are real.
func (r *Reader) silentCycles(ctx context.Context, g *graph, clients, names []string) ([]Deadlock, error) {
	if !slices.ContainsFunc(slices.Collect(maps.Keys(g.reports)), g.isSilent) {
		return nil, nil
	}
	g, err := r.walk(ctx, clients, names, withSilent)
	return slices.DeleteFunc(g.describe(g.Cycles(), names), func(d Deadlock) bool {
		return !slices.ContainsFunc(d.Calls, func(c Call) bool { return g.isSilent(c.Client.ID) })
	}), err
}

// describe converts cycles of g, and finds the named locks that are stuck behind each.
func (g *graph) describe(cycles []waitgraph.Cycle, names []string) (deadlocks []Deadlock) {
	if len(cycles) == 0 {
		return nil
	}
	blocks := map[callID][]string{} // the names that each call keeps held
	for _, name := range names {
		for call := range g.callsAhead(g.reader.prefix + name) {
			blocks[call] = append(blocks[call], name)
		}
	}
	for _, cycle := range cycles {
		// Whatever waits for one call of a cycle waits for all of them.
		blocked := blocks[callID{cycle[0].Client, cycle[0].Call}]
		var d Deadlock
		for _, step := range cycle {
			d.Calls = append(d.Calls, g.newCall(step))
		}
		d.Behind = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(blocked))), d.Includes)
		deadlocks = append(deadlocks, d)
	}
	return deadlocks
}

func (g *graph) newCall(step waitgraph.Step) Call {
	name := func(key waitgraph.Key) string { return strings.TrimPrefix(string(key), g.reader.prefix) }
	c := Call{
		Client: Client{ID: step.Client}, Holds: name(step.Holds), Owner: strings.TrimSuffix(step.Owner, ":write"),
		WaitsFor: name(step.Needs.Key), WaitSite: step.Site, Waited: -1,
	}
	if mode := step.Needs.Mode; mode == waitgraph.Read || mode == waitgraph.Write {
		c.Mode = mode
	}
	report := g.reports[step.Client]
	i := slices.IndexFunc(report.Calls, func(call waitgraph.Call) bool { return call.ID == step.Call })
	if age, known := ageOf(report.Calls[i].Since, report); known {
		c.Waited = age
	}
	return c
}

// addClientInfo fills in the client and the hold site of each call.
func (r *Reader) addClientInfo(ctx context.Context, deadlocks []Deadlock) error {
	ids := map[string]bool{}
	for _, d := range deadlocks {
		for _, call := range d.Calls {
			ids[call.Client.ID] = true
		}
	}
	clients, err := r.readClients(ctx, r.rdb, slices.Collect(maps.Keys(ids)), []string{"holds"})
	for _, d := range deadlocks {
		for i := range d.Calls {
			call := &d.Calls[i]
			if client, found := clients[call.Client.ID]; found {
				call.Client = client
			}
			for _, h := range call.Client.Holds {
				if h.Lock == call.Holds && strings.TrimSuffix(h.Owner, ":write") == call.Owner {
					call.HoldSite = h.Site
				}
			}
		}
	}
	return err
}
