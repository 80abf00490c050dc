package lockstatus

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// Read combines locks with their waiter counts and the client info of their
// holders. If withWaiters is set, it also identifies the waiters, which may require a
// scan of all keys. If some client info cannot be read, it reports that to stderr.
func Read(ctx context.Context, reader *inspect.Reader, locks []inspect.Lock, withWaiters bool, stderr io.Writer) ([]Status, error) {
	subscribers, err := reader.Subscribers(ctx, locks...)
	// If Redis refuses PUBSUB, the waiter counts stay unknown.
	if err != nil && script.ClassOf(err) != script.Refused {
		return nil, err
	}
	clients, partial := relatedClients(ctx, reader, locks, subscribers, withWaiters)
	if err := inspect.IgnorePartial(partial); err != nil {
		return nil, err
	} else if partial != nil {
		fmt.Fprintln(stderr, "holdfast: details of holders and waiters may be missing:", partial)
	}
	maps.Copy(clients, reader.FindClients(ctx, unknownHolders(locks, clients)))
	type hold struct {
		inspect.Activity
		client string
	}
	held := map[string]hold{}      // by lock and owner
	waits := map[string][]Waiter{} // by lock
	for id, c := range clients {
		for _, h := range c.Holds {
			for owner := range strings.SplitSeq(h.Owner, ",") { // a hold may list several permit IDs
				held[h.Lock+"\x00"+owner] = hold{h, id}
			}
		}
		for _, w := range c.Waits {
			waits[w.Lock] = append(waits[w.Lock], Waiter{
				Owner: w.Owner, WaitsMS: milliseconds(w.Age), Callers: w.Waiters, Client: newClientInfo(id, c),
			})
		}
	}
	statuses := make([]Status, len(locks))
	for i, l := range locks {
		s := Status{Name: l.Name, Kind: l.Kind, Holders: []Holder{}, Value: l.Value, Omitted: l.Omitted}
		s.PartOf = l.PartOf
		if l.Limiter != nil {
			s.Limiter, s.Waiters = newLimiterStatus(l.Limiter), l.Limiter.Waiters
		} else if subscribers != nil {
			s.Waiters = &subscribers[i]
		}
		if len(l.Holders) > 0 && l.TTL != inspect.NoLease && !l.Kind.Counter() {
			s.LeaseMS = milliseconds(l.TTL)
		}
		for _, h := range l.Holders {
			left := l.TTL
			if l.Kind.Counter() {
				left = h.Left
			}
			owner := h.Owner // converted below to the form that client info uses
			switch {
			case h.Writes:
				owner += ":write"
			case l.Kind == inspect.Semaphore:
				owner += "/" + strconv.Itoa(h.Count)
			}
			activity, known := held[l.Name+"\x00"+owner]
			id := activity.client
			if l.Kind != inspect.Permits {
				id = waitgraph.ClientOf(h.Owner)
			}
			info := Holder{Owner: h.Owner, Count: h.Count, Writes: h.Writes, Client: newClientInfo(id, clients[id])}
			if info.Value = jsonName(h.Value); info.Value != h.Value {
				info.ValueBase64 = []byte(h.Value)
			}
			info.blocked = clients[id].Blocked(owner)
			if known {
				info.HeldMS, info.localWaiters = milliseconds(activity.Age), activity.Waiters
				info.Site, info.TraceID, info.SpanID = info.Client.usefulSite(activity.Site), activity.Trace, activity.Span
				if activity.Lease > 0 {
					info.RenewedMS = milliseconds(max(0, activity.Lease-left))
				}
			}
			if l.Kind.Counter() && left != inspect.NoLease {
				info.LeaseMS = milliseconds(left)
				if s.LeaseMS == nil || *info.LeaseMS < *s.LeaseMS {
					s.LeaseMS = info.LeaseMS // the permit that expires first
				}
			}
			s.Holders = append(s.Holders, info)
		}
		s.Waiting = waits[l.Name]
		slices.SortFunc(s.Waiting, func(a, b Waiter) int { return cmp.Compare(*b.WaitsMS, *a.WaitsMS) })
		if len(l.Queue) > 0 {
			n := len(l.Queue)
			s.Waiters, s.Waiting = &n, queueWaiters(l.Queue, s.Waiting, clients)
		}
		statuses[i] = s
	}
	return statuses, nil
}

// relatedClients returns the client info of the holders and waiters of these locks. An
// owner or a queue entry contains its client's ID, so those clients are read directly.
// Other waiters, and the holders of permits with IDs, can be found only by reading all
// clients.
func relatedClients(ctx context.Context, reader *inspect.Reader, locks []inspect.Lock, subscribers []int, withWaiters bool) (map[string]inspect.Client, error) {
	var ids []string
	for i, l := range locks {
		if l.Kind == inspect.RateLimiter { // client info does not include its waiters
			continue
		}
		if withWaiters && (len(l.Queue) == 0 && (subscribers == nil || subscribers[i] > 0) || l.Kind == inspect.Permits) {
			return reader.AllClients(ctx)
		}
		if l.Kind == inspect.Permits { // a permit ID does not contain a client ID
			continue
		}
		for _, h := range l.Holders {
			ids = append(ids, waitgraph.ClientOf(h.Owner))
		}
		for _, entry := range l.Queue {
			ids = append(ids, waitgraph.ClientOf(entry.Owner))
		}
	}
	slices.Sort(ids)
	return reader.Clients(ctx, slices.Compact(ids)...)
}

// unknownHolders maps each holdfast client without client info to a lock that it holds.
func unknownHolders(locks []inspect.Lock, clients map[string]inspect.Client) map[string]string {
	unknown := map[string]string{}
	for _, l := range locks {
		for _, h := range l.Holders {
			id := waitgraph.ClientOf(h.Owner)
			if _, known := clients[id]; !known && l.Kind != inspect.Permits && !newClientInfo(id, inspect.Client{}).Redisson {
				unknown[id] = l.Name
			}
		}
	}
	return unknown
}

// queueWaiters returns the waiters for a fair lock in queue order, with the wait times
// that their clients have reported.
func queueWaiters(entries []inspect.QueueEntry, reported []Waiter, clients map[string]inspect.Client) (all []Waiter) {
	for _, entry := range entries {
		id := waitgraph.ClientOf(entry.Owner)
		w := Waiter{Owner: entry.Owner, Client: newClientInfo(id, clients[id])}
		if i := slices.IndexFunc(reported, func(w Waiter) bool { return w.Owner == entry.Owner }); i >= 0 {
			w.WaitsMS = reported[i].WaitsMS
		}
		w.KeptMS = milliseconds(entry.TTL)
		all = append(all, w)
	}
	return all
}
